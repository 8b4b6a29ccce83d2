import { expect, test } from 'vitest';
import { timeByComponent } from './cpu-shares.ts';

const frame = (functionName: string, url: string) => ({
  functionName,
  url,
  scriptId: '0',
  lineNumber: 0,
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
