/**
 * Checks recovery when members lose their disks one after another under write load. Each time, the
 * cluster must return to three healthy voters automatically, keep every acknowledged write, and
 * never reuse a member id.
 */
import { type Member, MemberListRequest, type MemberListResponse, services } from '@quorate/proto';
import { expect } from 'vitest';
import { RawClient } from '../clients/raw-client.ts';
import { waitFor } from '../servers/kvd-process.ts';
import { type RoamingTarget, RoamingWriters } from '../workloads/roaming-load.ts';

export interface MemberWithDisk extends RoamingTarget {
  readonly name: string;
  /** Resolves when the member is serving and has a leader. */
  healthy(): Promise<void>;
  log(): string | Promise<string>;
}

const healLimitMs = 60_000;
const writerCount = 3;

/** Time limit per lost disk, with headroom for busy hosts. */
export const lossLimitMs: number = 2 * healLimitMs;

/**
 * Calls `lose` once per round, on the leader in every other round. `lose` must stop the member,
 * wipe its disk and restart it with its original configuration.
 */
export async function loseDisks<M extends MemberWithDisk>(
  members: readonly M[],
  rounds: number,
  lose: (member: M) => Promise<void>,
): Promise<void> {
  const first = await whole(members);
  const ids = new Set(first.members.map(({ id }) => id));
  await underWrites(members, async (writers) => {
    for (let round = 0; round < rounds; round++) {
      await writers.more(50);
      const victim = round % 2 === 0 ? await leaderOf(members) : members[round % members.length]!;
      await lose(victim);
      const now = await whole(members);
      expect(now.header!.clusterId).toBe(first.header!.clusterId);
      const added = now.members.filter(({ id }) => !ids.has(id));
      expect(added.map(({ name }) => name)).toEqual([victim.name]);
      ids.add(added[0]!.id);
    }
  });
}

/** Runs `act` under write load, then asserts that every member has each acknowledged write. */
export async function underWrites(
  members: readonly MemberWithDisk[],
  act: (writers: RoamingWriters) => Promise<void>,
): Promise<void> {
  const writers = new RoamingWriters(writerCount, () => members);
  try {
    await act(writers);
  } finally {
    await writers.stop();
  }
  for (const member of members) await expectStored(member, writers);
}

/**
 * Waits until all members are healthy voters and agree on the member list, and returns that list.
 */
export async function whole(members: readonly MemberWithDisk[]): Promise<MemberListResponse> {
  const said = (response: MemberListResponse): string =>
    [response.header!.clusterId, ...response.members.map(({ id }) => id)].join();
  const isVoter = ({ name, isLearner }: Member): boolean => name !== '' && !isLearner;
  const list = await waitFor(`${members.length} voters`, healLimitMs, async () => {
    const responses = await Promise.all(members.map((member) => listOf(member).catch(() => undefined)));
    const [one] = responses;
    // A starting member responds late, so the other responses may predate its joining.
    const isWhole =
      one?.members.length === members.length &&
      responses.every(
        (response) => response !== undefined && said(response) === said(one) && response.members.every(isVoter),
      );
    return isWhole ? one : undefined;
  }).catch(async (error: unknown) => {
    const logs = await Promise.all(
      members.map(async (member) => `--- ${member.name}\n${(await member.log()).slice(-3_000)}`),
    );
    throw new Error(`${String(error)}\n${logs.join('\n')}`);
  });
  await Promise.all(members.map((member) => member.healthy()));
  expect(list.members.map(({ name }) => name).sort()).toEqual(members.map(({ name }) => name).sort());
  return list;
}

async function listOf({ endpoint }: MemberWithDisk): Promise<MemberListResponse> {
  const client = new RawClient(endpoint);
  const request = MemberListRequest.create({ linearizable: true });
  return client.call(services.cluster.methods.memberList, request, 2_000).finally(() => client.close());
}

function leaderOf<M extends MemberWithDisk>(members: readonly M[]): Promise<M> {
  return waitFor('a leader', healLimitMs, async () => {
    const leads = await Promise.all(members.map((member) => isLeader(member).catch(() => false)));
    return members[leads.indexOf(true)];
  });
}

async function isLeader({ endpoint }: MemberWithDisk): Promise<boolean> {
  const client = new RawClient(endpoint);
  const { header, leader } = await client.status(2_000).finally(() => client.close());
  return header!.memberId === leader;
}

async function expectStored({ endpoint }: MemberWithDisk, { acked }: RoamingWriters): Promise<void> {
  const client = new RawClient(endpoint);
  const { kvs } = await client
    .range({ key: Buffer.from('w'), rangeEnd: Buffer.from('x') })
    .finally(() => client.close());
  const stored = new Map(kvs.map(({ key, value }) => [`${key}`, `${value}`]));
  expect([...acked].filter(([key, { value }]) => stored.get(key) !== value)).toEqual([]);
}
