/**
 * Real clients write unique values through all faults, and each result is compared with the
 * reference history. With the default limits, no write may have an unknown outcome. With tiny ones
 * it may, but it must still take effect at most once.
 */
import { exactlyOnceWrites, isAtLeast } from '@quorate/apply';
import { type Random, randomId, sleep } from '@quorate/base';
import { type CallOptions, compare, op, RpcError } from '@quorate/client';
import { type KeyValue, KvError, type KvErrorCode, type ResponseHeader } from '@quorate/proto';
import { memberDefaults } from '@quorate/server';
import { appFaults } from '../apps/app-faults.ts';
import type { AppContext } from '../apps/sim-app.ts';
import { appsOf } from '../apps/sim-apps.ts';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { sendDuplicates } from './duplicates.ts';
import type { Workload, WorkloadContext, WorkloadType } from './workload.ts';

export const exactlyOnceWorkload: WorkloadType = {
  name: 'exactly-once',
  percent: 20,
  excludes: ['auth', 'corruption'],
  needsFixedMembers: true,
  faults: appFaults,
  settings: (random) => ({
    exactlyOnce: 'on',
    ...(chance(random, 35)
      ? {}
      : { sessionTtlMs: logUniform(random, 300, 10_000), sessionBytesMax: logUniform(random, 1_000, 8_000) }),
  }),
  start: (context) => new ExactlyOnceWorkload(context),
};

const prefix = 'once/';
const sharedKeys = [`${prefix}a`, `${prefix}b`];
const leaseTtl = 5;
/** Errors that tell the caller that its write was not applied. */
const rejections: readonly KvErrorCode[] = ['noSpace', 'leaseNotFound', 'leaseExist'];

/** One operation of a caller. `value` is written by no other. */
interface Operation {
  readonly app: AppContext;
  readonly value: string;
  readonly call: CallOptions;
}

class ExactlyOnceWorkload implements Workload {
  readonly #context: WorkloadContext;
  readonly #random: Random;
  readonly #hasTinyLimits: boolean;
  /** Values whose caller was told that they were not written. */
  readonly #unwritten = new Set<string>();
  readonly #inFlight = new Set<Operation>();
  #count = 0;
  #isHealed = false;
  #isStopped = false;

  constructor(context: WorkloadContext) {
    const { cluster, random } = context;
    this.#context = context;
    this.#random = random;
    this.#hasTinyLimits = cluster.config.sessionBytesMax < memberDefaults.sessionBytesMax;
    cluster.truth.expectUniqueValues(prefix);
    for (const name of ['once-1', 'once-2']) {
      const callers = 1 + random.below(3);
      const main = async (app: AppContext): Promise<void> => {
        await Promise.all(Array.from({ length: callers }, () => this.#run(app)));
      };
      const app = appsOf(cluster).add({ name, main });
      if (chance(random, 60)) app.makeFlaky(logUniform(random, 20, 150), context.faultsMs);
    }
    // Its sessions also evict those of the clients, if the limits are tiny.
    cluster.spawn(sendDuplicates(context, () => context.scheduler.nowMs < context.faultsMs + 1_000));
  }

  healed(): void {
    this.#isHealed = true;
    appsOf(this.#context.cluster).heal();
  }

  waitingFor(): string | undefined {
    // Until all members are healthy, a write may wait for one that is not.
    const waiting = this.#isStopped ? [...this.#inFlight].find(({ app }) => app.process.alive) : undefined;
    return waiting && `the write of ${waiting.value}`;
  }

  stop(): void {
    this.#isStopped = true;
  }

  check(): string[] {
    const { truth, members, config } = this.#context.cluster;
    const violations = [...this.#unwritten]
      .filter((value) => truth.revisionOf(value) !== undefined)
      .map((value) => `${value} was written although its caller was told that it was not`);
    const sizes = new Map<number, number>();
    for (const { name, serving } of members) {
      if (serving?.isServing !== true) continue;
      const { sizeBytes } = serving.state.sessions;
      if (sizeBytes > config.sessionBytesMax) violations.push(`the write sessions of ${name} exceed their limit`);
      if ((sizes.get(serving.appliedIndex) ?? sizeBytes) !== sizeBytes) violations.push(`${name} has other sessions`);
      sizes.set(serving.appliedIndex, sizeBytes);
    }
    return violations;
  }

  async #run(app: AppContext): Promise<void> {
    const random = this.#random;
    const kinds = [this.#put, this.#put, this.#putIfAbsent, this.#putIfAbsent, this.#delete, this.#lease];
    while (!this.#isStopped) {
      await sleep(app.clock, this.#isHealed ? 500 : logUniform(random, 5, 400));
      if (this.#isStopped || !this.#isEnabled()) continue;
      const timeoutMs = this.#hasTinyLimits ? pick(random, [undefined, 300, 20_000]) : Number.POSITIVE_INFINITY;
      const operation = { app, value: `once ${++this.#count}`, call: { timeoutMs } };
      this.#inFlight.add(operation);
      try {
        await pick(random, kinds).call(this, operation);
        this.#context.tally('exactly-once writes');
      } catch (error) {
        this.#failed(operation, error);
      }
      this.#inFlight.delete(operation);
    }
  }

  #failed({ value }: Operation, error: unknown): void {
    if (!(error instanceof KvError || error instanceof RpcError)) throw error;
    if (error instanceof KvError ? rejections.includes(error.code) : !error.sent) this.#unwritten.add(value);
    else if (this.#hasTinyLimits) this.#context.tally('unknown outcomes');
    else throw new Error(`the write of ${value} has an unknown outcome: ${error.message}`);
  }

  #isEnabled(): boolean {
    return this.#context.cluster.members.some(
      ({ serving }) =>
        serving?.isServing === true && isAtLeast(serving.state.members.neededVersion, exactlyOnceWrites.since),
    );
  }

  async #put({ app, value, call }: Operation): Promise<void> {
    const key = pick(this.#random, sharedKeys);
    const wantsPrevious = chance(this.#random, 50);
    const { header, prevKv } = await app.db.kv.put(key, value, { prevKv: wantsPrevious }, call);
    this.#expectWritten(value, header);
    if (wantsPrevious) this.#expectRead(key, header.revision - 1, prevKv);
  }

  async #putIfAbsent({ app, value, call }: Operation): Promise<void> {
    const key = pick(this.#random, sharedKeys);
    const request = { compare: [compare.version(key, '=', 0)], success: [op.put(key, value), op.get(key)] };
    const { header, succeeded, responses } = await app.db.kv.txn({ ...request, failure: [op.get(key)] }, call);
    if (succeeded) this.#expectWritten(value, header);
    else this.#unwritten.add(value);
    this.#expectRead(key, header.revision, responses.at(-1)?.responseRange?.kvs[0]);
  }

  /** A delete over a range is applied in steps. */
  async #delete({ app, call }: Operation): Promise<void> {
    const { header, deleted, prevKvs } = await app.db.kv.delete(prefix, { prefix: true, prevKv: true }, call);
    const { truth } = this.#context.cluster;
    const before = truth.under(prefix, deleted === 0 ? header.revision : header.revision - 1);
    const returned = prevKvs.map(({ key, value }) => [String(key), String(value)]);
    expectEqual(`the keys deleted at revision ${header.revision}`, [deleted, returned], [before.length, before]);
  }

  /** A second grant would fail with leaseExist, and a second revocation with leaseNotFound. */
  async #lease({ app, call }: Operation): Promise<void> {
    const { scheduler } = this.#context;
    const id = BigInt.asUintN(63, randomId(this.#random));
    const startedMs = scheduler.nowMs;
    try {
      expectEqual('the granted lease', String((await app.db.lease.grant(leaseTtl, { id }, call)).id), String(id));
      await app.db.lease.revoke(id, call);
    } catch (error) {
      const code = error instanceof KvError ? error.code : undefined;
      const mayHaveExpired = scheduler.nowMs - startedMs > 500 * leaseTtl;
      if (code === 'leaseExist' || (code === 'leaseNotFound' && !mayHaveExpired)) {
        throw new Error(`a retry for lease ${id} failed with ${code}`);
      }
      throw error;
    }
  }

  #expectWritten(value: string, { revision }: ResponseHeader): void {
    expectEqual(`the revision of ${value}`, revision, this.#context.cluster.truth.revisionOf(value));
  }

  #expectRead(key: string, revision: number, kv: KeyValue | undefined): void {
    const actual = kv && { value: String(kv.value), modRevision: kv.modRevision };
    expectEqual(`${key} at revision ${revision}`, actual, this.#context.cluster.truth.at(key, revision));
  }
}

export function expectEqual(what: string, actual: unknown, expected: unknown): void {
  const [got, wanted] = [actual, expected].map((value) => JSON.stringify(value));
  if (got !== wanted) throw new Error(`a client got ${got} for ${what}, instead of ${wanted}`);
}
