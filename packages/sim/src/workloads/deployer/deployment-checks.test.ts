import type { Change } from '@quorate/mvcc';
import { KeyValue, Message } from '@quorate/proto';
import type { Member } from '@quorate/server';
import type { Quorate } from 'quorate/internal';
import { expect, test } from 'vitest';
import { SimCluster } from '../../cluster/sim-cluster.ts';
import { Volume } from '../../cluster/volume.ts';
import type { Container } from './container.ts';
import { DeploymentChecks } from './deployment-checks.ts';

const records = [1n, 2n, 3n].map((id) => ({ id, isLearner: false }));

function containerNamed(name: string): Container {
  const state = { members: { records: () => records } };
  const running = { ...memberOf(1n), isServing: true, appliedIndex: 9, state };
  return { sim: { name, running }, spec: { volume: new Volume() } } as unknown as Container;
}

function memberOf(memberId: bigint, clusterId = 1n): Member {
  return { identity: { memberId, clusterId } } as Member;
}

test('reports each violation of a deployment', async () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  const violations: string[] = [];
  cluster.scheduler.fail = (error) => void violations.push((error as Error).message);
  const checks = new DeploymentChecks(cluster);
  const voters = ['a', 'b', 'c'].map(containerNamed);
  const added = containerNamed('d');
  const forgetful = { text: { put: () => Promise.resolve(), get: () => Promise.resolve() } } as unknown as Quorate;
  for (const [i, voter] of voters.entries()) checks.started(voter, memberOf(records[i]!.id));

  checks.started(added, memberOf(4n, 2n));
  checks.started(added, memberOf(1n));
  checks.quarantined(added);
  checks.deleted(voters[0]!.spec.volume, voters);
  checks.created(added);
  checks.opened(added, voters);
  checks.deleted(voters[1]!.spec.volume, voters);
  await checks.write(forgetful);
  await checks.read('d', forgetful);

  expect([...violations, ...checks.lostWrites()]).toEqual([
    'd runs a member of a second cluster',
    'd runs member 1 on a second data directory',
    'd quarantines intact data',
    'd opened with an empty disk while 1 of 3 voters were gone',
    'the disks of 2 of 3 voters are gone',
    'd serves a second cluster, which does not have deployer/1',
    'deployer/1 is lost',
  ]);
});

test('a forced recovery gives up only the writes and the members that its survivor lacks', async () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  const { truth, network } = cluster;
  const checks = new DeploymentChecks(cluster);
  const creationOf = (key: string): Change[] => [
    { type: 'put', key, record: KeyValue.encode(KeyValue.create({ key: Buffer.from(key) })) } as Change,
  ];
  const put = async (key: string): Promise<void> => truth.record('a', truth.lastRevision + 1, creationOf(key), 0);
  const send = (from: bigint, to: bigint): void => network.branches.sent(Message.create({ from, to }));
  for (let i = 0; i < 3; i++) await checks.write({ text: { put } } as unknown as Quorate);
  send(2n, 1n);
  send(1n, 2n);

  const state = { store: { currentRevision: 3 }, members: { records: () => records.slice(0, 1) } };
  checks.recovered(
    { ...memberOf(1n), state, appliedIndex: 5 } as unknown as Member,
    new Map([[3, creationOf('tail')]]),
  );
  send(1n, 4n);
  send(2n, 5n);
  send(2n, 1n);

  expect(truth.under('', truth.lastRevision).map(([key]) => key)).toEqual(['deployer/1', 'tail']);
  expect([1n, 2n, 4n, 5n].filter((id) => network.branches.isSuperseded(id))).toEqual([2n, 5n]);
  expect(checks.lostWrites()).toEqual([]);
  truth.rollBack(1);
  expect(checks.lostWrites()).toEqual(['deployer/1 is lost']);
});
