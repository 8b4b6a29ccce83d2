import { afterEach, expect, test } from 'vitest';
import { Setting } from './frames.ts';
import { Probe, watchPath } from './testing/probe.ts';
import { grpcFields, headersFrame, type RawClient, windowUpdateFrame } from './testing/raw-client.ts';

/** Enough to overflow the stack if anything recurses once per connection. */
const connectionCount = 4_000;
const windowBytes = 1 << 24;

let probe: Probe;
afterEach(() => probe.close());

async function openWatch(): Promise<RawClient> {
  const client = await probe.client([[Setting.initialWindowSize, windowBytes]]);
  client.send(windowUpdateFrame(0, windowBytes), headersFrame(1, grpcFields(watchPath)));
  await client.settle();
  return client;
}

test('keeps serving when thousands of clients disconnect with large responses pending', async () => {
  probe = await Probe.open();
  const clients: RawClient[] = [];
  while (clients.length < connectionCount) clients.push(...(await Promise.all(Array.from({ length: 100 }, openWatch))));
  const canceled = probe.watches.map(({ call }) => new Promise<void>((resolve) => call.onCancel(resolve)));

  const event = Buffer.alloc(200_000);
  for (const { stream } of probe.watches) stream.sendEncoded(event);
  for (const client of clients) client.close();

  expect(await Promise.all(canceled)).toHaveLength(connectionCount);
  await (await probe.client()).put(1);
  expect(probe.puts).toBe(1);
}, 60_000);
