import { expect, test } from 'vitest';
import { type RaftConfig, resolveConfig } from './config.ts';
import { earliest, storageWith } from './testing/builders.ts';
import { textCodec } from './testing/conf-change-text.ts';
import { localAppendThread } from './types.ts';

const required: RaftConfig = { id: 1n, storage: storageWith([1n]), random: earliest, confChangeCodec: textCodec };

test('uses safe defaults', () => {
  expect(resolveConfig(required)).toMatchObject({
    electionTicks: 10,
    heartbeatTicks: 1,
    preVote: true,
    checkQuorum: true,
    maxSizePerMsg: 1024 * 1024,
    maxCommittedSizePerReady: 1024 * 1024,
  });
});

test.each<[string, Partial<RaftConfig>]>([
  ['must not be 0', { id: 0n }],
  ['reserved', { id: localAppendThread }],
  ['heartbeatTicks', { heartbeatTicks: 0 }],
  ['electionTicks', { electionTicks: 1 }],
  ['maxSizePerMsg', { maxSizePerMsg: -1 }],
  ['maxCommittedSizePerReady', { maxCommittedSizePerReady: 0 }],
  ['maxUncommittedEntriesSize', { maxUncommittedEntriesSize: 0 }],
  ['maxInflightMsgs', { maxInflightMsgs: 0 }],
  ['maxInflightBytes', { maxSizePerMsg: 100, maxInflightBytes: 99 }],
])('rejects invalid settings: %s', (phrase, wrong) => {
  expect(() => resolveConfig({ ...required, ...wrong })).toThrow(phrase);
});
