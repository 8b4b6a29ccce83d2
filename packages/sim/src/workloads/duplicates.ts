/**
 * Sends writes with request IDs below the client, and sends copies of them again at any later time
 * and to any member, as a slow network or proxy may. A copy must return the original's result or
 * report that its ID has expired. The reference history fails the run if a value is written twice.
 */
import type { Random } from '@quorate/base';
import {
  type IdentifiedWrite,
  identifiedMethods,
  type OpenSessionResponse,
  openSessionMethod,
  PutRequest,
  type PutResponse,
  RequestId,
  services,
} from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { SimCluster, SimConfig } from '../cluster/sim-cluster.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

const put = identifiedMethods.get(services.kv.methods.put.path)!;
const prefix = 'duplicate/';
const slotCount = 3;
/** A session expires after one to two TTLs, which must fit into the fault phase. */
export const shortSessionTtlMsMax = 2_000;

export const duplicateWorkload: WorkloadType = {
  name: 'duplicates',
  excludes: ['auth', 'corruption'],
  needsFixedMembers: true,
  settings: drawSessionLimits,
  start(context) {
    const { cluster, scheduler, faultsMs } = context;
    cluster.spawn(sendDuplicates(context, () => scheduler.nowMs < faultsMs + 1_000));
    return { check: () => checkSessions(cluster) };
  },
};

/** Enables write sessions, often with limits that make them expire or be evicted. */
export function drawSessionLimits(random: Random): SimConfig {
  if (chance(random, 40)) return { exactlyOnce: 'on' };
  const expiry = { sessionTtlMs: logUniform(random, 300, shortSessionTtlMsMax) };
  const eviction = { sessionBytesMax: logUniform(random, 1_000, 8_000) };
  return {
    exactlyOnce: 'on',
    ...pick(random, [expiry, eviction, { ...expiry, ...eviction }, { ...expiry, ...eviction }]),
  };
}

/** Checks that the write sessions stay within their limit. */
export function checkSessions({ members, config }: SimCluster): string[] {
  return members
    .filter(({ serving }) => serving !== undefined && serving.state.sessions.sizeBytes > config.sessionBytesMax)
    .map(({ name }) => `the write sessions of ${name} exceed their limit`);
}

/** Runs until `isActive` returns false. */
export async function sendDuplicates(context: WorkloadContext, isActive: () => boolean): Promise<void> {
  const { cluster, scheduler, random } = context;
  const writes: Partial<IdentifiedWrite>[] = [];
  let current: OpenSessionResponse | undefined;
  const replayed = cluster.sometimes.declare('duplicates: a copy gets the stored result', 20);
  cluster.truth.expectUniqueValues(prefix);
  for (; isActive(); await scheduler.sleep(logUniform(random, 10, 300))) {
    if (current === undefined || chance(random, 10)) {
      const opened = cluster.requests.send(pick(random, cluster.members), openSessionMethod, {});
      current = (await cluster.within(500, opened)).response;
    } else if (writes.length > 0 && chance(random, 50)) {
      cluster.spawn(send(context, writes.at(-logUniform(random, 1, writes.length))!, replayed));
    } else {
      const { session, secret } = current;
      const sequence = writes.length + 1;
      const requestId = RequestId.create({ session, secret, slot: random.below(slotCount), sequence });
      // A large previous value makes a result that is too large to keep.
      const value = Buffer.from(`duplicate ${sequence}`.padEnd(chance(random, 30) ? random.below(600) : 0, '.'));
      writes.push({ requestId, put: PutRequest.create({ key: Buffer.from(prefix), value, prevKv: true }) });
      cluster.spawn(send(context, writes.at(-1)!));
    }
  }
}

async function send(
  { cluster, random, tally }: WorkloadContext,
  write: Partial<IdentifiedWrite>,
  replayed?: MarkReached,
): Promise<void> {
  const wasApplied = cluster.truth.revisionOf(write.put!.value.toString()) !== undefined;
  const { response } = await cluster.requests.send(pick(random, cluster.members), put, write);
  if (response === undefined) return;
  const { header, prevKv } = response as PutResponse;
  const revision = cluster.truth.revisionOf(write.put!.value.toString());
  const previous = cluster.truth.at(prefix, header!.revision - 1)?.value;
  if (header!.revision !== revision || prevKv?.value.toString() !== previous)
    throw new Error(`a copy of write ${write.requestId!.sequence} did not return its result from revision ${revision}`);
  replayed?.(wasApplied);
  tally('deduplicated results');
}
