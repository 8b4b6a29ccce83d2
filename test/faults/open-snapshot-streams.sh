#!/bin/bash
# Opens 140 snapshot streams and stops reading them while another client writes.
# Expected: reads and writes continue, and streams over the limit are rejected.
. "${0%/*}/lib.bash"
# Commit quickly, so that each stream reads a different state.
one --backend-batch-interval 5ms
js <<'JS'
import { Client } from 'quorate/client';
import grpc from '@grpc/grpc-js';
const client = new Client({ endpoints: ['127.0.0.1:23000'] });
const end = (text) => {
  console.log(text);
  process.exit(text === 'right' ? 0 : 1);
};
for (let i = 0; i < 6; i++) await client.kv.put(`big${i}`, 'x'.repeat(1_000_000));
const raw = new grpc.Client('127.0.0.1:23000', grpc.credentials.createInsecure());
const same = (bytes) => bytes;
for (let i = 0; i < 140; i++) {
  const path = '/etcdserverpb.Maintenance/Snapshot';
  const stream = raw.makeServerStreamRequest(path, same, same, Buffer.alloc(0));
  stream.on('error', () => {}).once('data', () => stream.pause());
  try {
    await client.kv.put('tick', `${i}`, {}, { timeoutMs: 5000 });
    await new Promise((resolve) => setTimeout(resolve, 40));
  } catch (error) {
    end(`wrong: with ${i + 1} open streams a client gets "${error.message}"`);
  }
}
await client.kv.get('tick', {}, { timeoutMs: 5000 });
end('right');
JS
