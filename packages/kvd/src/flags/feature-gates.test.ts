import { expect, test } from 'vitest';
import { labeledGates, parseFeatureGates } from './feature-gates.ts';

function onesOn(text: string): string[] {
  return labeledGates(parseFeatureGates(text)).flatMap(({ labels, isOn }) => (isOn ? [labels.name] : []));
}

const always = ['LeaseCheckpointPersist', 'PriorityRequest', 'TxnModeWriteWithSharedBuffer'];

test('sets feature gates by name, or by stage if they are not named', () => {
  expect(onesOn('')).toEqual(['LeaseCheckpoint', ...always]);
  expect(onesOn('LeaseCheckpoint=false,FastLeaseKeepAlive=true')).toEqual(['FastLeaseKeepAlive', ...always]);
  const allAlpha = [
    'CompactHashCheck',
    'InitialCorruptCheck',
    'LeaseCheckpoint',
    'SetMemberLocalAddr',
    ...always,
  ].sort();
  expect(onesOn('AllAlpha=true')).toEqual(allAlpha);
  for (const text of ['AllAlpha=true, CompactHashCheck=false', 'CompactHashCheck=0,AllAlpha=1']) {
    expect(onesOn(text)).toEqual(allAlpha.filter((name) => name !== 'CompactHashCheck'));
  }
  expect(onesOn('AllBeta=true')).toEqual(['FastLeaseKeepAlive', 'LeaseCheckpoint', ...always]);
});

test('keeps always-on features enabled regardless of the flag', () => {
  const none = always.map((name) => `${name}=false`).join();
  expect(onesOn(`${none},AllAlpha=false,AllBeta=false`)).toEqual(['LeaseCheckpoint', ...always]);
  expect(onesOn('StopGRPCServiceOnDefrag=true')).toEqual(['LeaseCheckpoint', ...always]);
});

test('rejects an unknown gate or an invalid value with the same message as etcd', () => {
  expect(() => parseFeatureGates('Fly=true')).toThrow('unrecognized feature gate: Fly');
  expect(() => parseFeatureGates('CompactHashCheck')).toThrow('missing bool value for CompactHashCheck');
  expect(() => parseFeatureGates('CompactHashCheck=maybe')).toThrow('invalid value of CompactHashCheck=maybe');
});
