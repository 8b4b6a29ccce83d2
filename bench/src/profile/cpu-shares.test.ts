import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { timeByComponent } from './cpu-shares.ts';

const frame = (functionName: string, url: string, lineNumber = 0) => ({
  functionName,
  url,
  scriptId: '0',
  lineNumber,
  columnNumber: 0,
});

test('attributes native code to its caller and excludes idle time', () => {
  const nodes = [
    { id: 1, callFrame: frame('(root)', ''), children: [2, 3, 5, 7, 8] },
    { id: 2, callFrame: frame('(idle)', '') },
    { id: 3, callFrame: frame('send', 'file:///q/packages/rpc/dist/h2/connection.js'), children: [4] },
    { id: 4, callFrame: frame('writeGeneric', 'node:internal/stream_base_commons'), children: [6] },
    { id: 5, callFrame: frame('commit', 'file:///q/node_modules/lmdb/dist/index.js') },
    { id: 6, callFrame: frame('writev', '') },
    { id: 7, callFrame: frame('writeSync', 'node:fs'), children: [9] },
    { id: 8, callFrame: frame('(garbage collector)', '') },
    { id: 9, callFrame: frame('writeBuffer', '') },
  ];
  // The first delta is the time until the first sample; the last sample has none after it.
  const profile = {
    nodes,
    startTime: 0,
    endTime: 99,
    samples: [2, 3, 6, 9, 5, 8, 3, 2],
    timeDeltas: [5, 50, 1, 2, 3, 4, 6, 8],
  };

  expect(Object.fromEntries(timeByComponent(profile))).toEqual({
    rpc: 1 + 8,
    'sockets (kernel)': 2,
    'files (kernel)': 3,
    lmdb: 4,
    'garbage collector': 6,
  });
});

test('attributes the lines of a published chunk to their packages, and a bundled library to itself', () => {
  const checkout = mkdtempSync(join(tmpdir(), 'quorate-profile-'));
  onTestFinished(() => rmSync(checkout, { recursive: true }));
  const dist = join(checkout, 'dist');
  mkdirSync(dist);
  writeFileSync(join(dist, 'server.js'), `// packages/raft/src/raft.ts${'\n'.repeat(10)}// packages/wal/src/wal.ts\n`);
  const chunk = pathToFileURL(join(dist, 'server.js')).href;
  const nodes = [
    { id: 1, callFrame: frame('step', chunk, 9) },
    { id: 2, callFrame: frame('append', chunk, 10) },
    { id: 3, callFrame: frame('inc', join(dist, 'libraries', 'prom-client.cjs')) },
  ];
  const profile = { nodes, startTime: 0, endTime: 6, samples: [1, 2, 3], timeDeltas: [0, 1, 2, 3] };

  expect(Object.fromEntries(timeByComponent(profile))).toEqual({ raft: 1, wal: 2, 'prom-client': 3 });
});
