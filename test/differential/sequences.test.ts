/**
 * Runs random call sequences against kvd and a real etcd. Every response field, status, error
 * message and watch event must match. text.ts lists the values that are masked,
 * version-exceptions.ts the operations that are skipped, and docs/differences.md the
 * reasons for both.
 *
 * A failing sequence is shrunk and printed with both responses and a command that reproduces it.
 * Lanes run in parallel, each with its own pair of servers.
 */
import { env } from 'node:process';
import { needs, scaled, testScale, testSeed } from '@quorate/base/testing';
import { type KvErrorCode, kvErrors } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type EtcdInstallation, installedEtcds } from '../support/servers/etcd-process.ts';
import { grpcJsFlags } from '../support/servers/kvd-process.ts';
import { tally } from '../support/tally.ts';
import { sequence } from './arbitraries.ts';
import { expectAgreement, sequenceText } from './compare.ts';
import type { Sequence } from './operations.ts';
import { Pair } from './pair.ts';
import { type Connect, NodeWire, OwnWire } from './wire.ts';

const runs = scaled(1_000);
const seed = testSeed();
/** Replays one failure, given as `LANE/PATH` with its fast-check path. */
const [onlyLane, path] = env['QUORATE_REPLAY']?.split('/') ?? [];
/**
 * The installed etcd to compare with: `3.4`, `3.5` or `3.7`. By default the newest is used, plus an
 * older one for a sample of sequences.
 */
const wanted = env['QUORATE_ETCD_VERSION'];

const operationsMin = 40;
const laneCount = 4;
/** Time limit for shrinking a failing sequence. */
const shrinkMs = 60_000;
/**
 * Time allowed per sequence. A lane's timeout scales with it because release runs use many
 * sequences, and is never below the project's default.
 */
const limitMs = Math.max(900_000, Math.ceil(runs / laneCount) * 1_000);

const oracle = installedEtcds().findLast(({ minor }) => wanted === undefined || minor === wanted);
/** Many clusters still run 3.5. */
const olderOracles = installedEtcds().filter(
  ({ minor }) => minor === '3.5' && minor !== oracle?.minor && wanted === undefined && onlyLane === undefined,
);
/** The older etcd runs one sequence for every this many. */
const sampled = 20;

/**
 * Errors that the sequences must trigger for the run to be meaningful: every error that a client of
 * a single member can cause.
 */
const expectedErrors: readonly KvErrorCode[] = [
  ...(['emptyKey', 'keyNotFound', 'valueProvided', 'leaseProvided', 'tooManyOps', 'duplicateKey'] as const),
  ...(['invalidSortOption', 'requestTooLarge', 'compacted', 'futureRev', 'leaseTtlTooLarge', 'noSpace'] as const),
  ...(['leaseNotFound', 'leaseExist', 'badLeaderTransferee', 'corrupt', 'electionNoLeader'] as const),
];
/** This many sequences are enough to trigger all of the errors. */
const tellingRuns = 400;

/** Counts of compared responses, printed when the run passes. */
interface Count {
  sequences: number;
  operations: number;
  watched: number;
}

class Lane {
  readonly count: Count = { sequences: 0, operations: 0, watched: 0 };
  #pair: Pair | undefined;
  /** Status and message of each rejected call. */
  readonly errors: Set<string> = new Set();
  #failedAtMs: number | undefined;
  readonly #oracle: EtcdInstallation;
  readonly #connect: Connect;
  readonly #kvdFlags: readonly string[];

  constructor(oracle: EtcdInstallation, connect: Connect, kvdFlags: readonly string[] = []) {
    this.#kvdFlags = kvdFlags;
    this.#oracle = oracle;
    this.#connect = connect;
  }

  /** Throws a Difference if the servers disagree. */
  async play(one: Sequence): Promise<void> {
    if (this.#failedAtMs !== undefined && Date.now() - this.#failedAtMs > shrinkMs) return;
    try {
      this.#pair ??= await Pair.start(this.#oracle, this.#connect, this.#kvdFlags);
      const [etcd, kvd] = await this.#pair.play(one);
      expectAgreement(one, etcd, kvd);
      this.count.sequences++;
      this.count.operations += etcd.responses.length;
      this.count.watched += etcd.watched.length;
      for (const response of kvd.responses) if (/^\d/.test(response)) this.errors.add(response);
    } catch (error) {
      this.#failedAtMs ??= Date.now();
      // One of the servers may have crashed.
      if (!(await this.#pair?.isAlive())) await this.stop();
      throw error;
    }
  }

  async stop(): Promise<void> {
    await this.#pair?.stop();
    this.#pair = undefined;
  }
}

describe('kvd returns the same responses as etcd', needs(`etcd ${wanted ?? ''}`.trim(), oracle !== undefined), () => {
  const lanes = Array.from({ length: laneCount }, (_, lane) => lane);
  const chosen = lanes.filter((lane) => onlyLane === undefined || lane === Number(onlyLane));
  test.concurrent.each(chosen)(
    'random sequences, lane %d',
    async (number) => {
      const numRuns = Math.ceil(runs / laneCount);
      const lane = new Lane(oracle!, (endpoint) => (number === 0 ? new NodeWire(endpoint) : new OwnWire(endpoint)));
      try {
        const property = fc.asyncProperty(sequence(operationsMin), (one) => lane.play(one));
        const details = await fc.check(property, {
          numRuns,
          seed: seed + number,
          ...(path === undefined ? {} : { path }),
        });
        if (details.failed) throw new Error(failureText(number, details));
      } finally {
        await lane.stop();
      }
      const { sequences, operations, watched } = lane.count;
      tally({ sequences, 'responses compared': operations, 'events compared': watched });
      if (path !== undefined) return;
      expect(lane.count.sequences).toBeGreaterThanOrEqual(numRuns);
      expect(lane.count.operations).toBeGreaterThanOrEqual(numRuns * operationsMin);
      if (numRuns < tellingRuns) return;
      const missed = expectedErrors.filter((code) => {
        const { status, message } = kvErrors[code];
        return !lane.errors.has(`${status} ${message}`);
      });
      expect(missed).toEqual([]);
    },
    limitMs,
  );

  test.concurrent.each(olderOracles)(
    'a sample of sequences, compared with $version',
    async (older) => {
      const lane = new Lane(older, (endpoint) => new OwnWire(endpoint));
      try {
        const property = fc.asyncProperty(sequence(operationsMin), (one) => lane.play(one));
        const details = await fc.check(property, { numRuns: Math.ceil(runs / sampled), seed: seed + laneCount });
        if (details.failed) throw new Error(failureText(0, details, seed + laneCount, older.minor));
      } finally {
        await lane.stop();
      }
      expect(lane.count.operations).toBeGreaterThanOrEqual((runs / sampled) * operationsMin);
    },
    limitMs,
  );

  test.concurrent.each(onlyLane === undefined ? ['grpc-js'] : [])(
    'a sample of sequences, served through %s',
    async (transport) => {
      const lane = new Lane(oracle!, (endpoint) => new OwnWire(endpoint), grpcJsFlags);
      try {
        const property = fc.asyncProperty(sequence(operationsMin), (one) => lane.play(one));
        const details = await fc.check(property, { numRuns: Math.ceil(runs / sampled), seed: seed + 1 });
        if (details.failed) throw new Error(`${failureText(1, details)}, with KVD_RPC_TRANSPORT=${transport}`);
      } finally {
        await lane.stop();
      }
      expect(lane.count.operations).toBeGreaterThanOrEqual((runs / sampled) * operationsMin);
    },
    limitMs,
  );
});

function failureText(lane: number, details: fc.RunDetails<[Sequence]>, firstSeed = seed, etcd = wanted): string {
  const { counterexample, counterexamplePath, errorInstance } = details;
  const settings = [
    `QUORATE_SEED=${firstSeed}`,
    `QUORATE_SCALE=${testScale}`,
    `QUORATE_REPLAY=${lane}/${counterexamplePath}`,
    ...(etcd === undefined ? [] : [`QUORATE_ETCD_VERSION=${etcd}`]),
  ];
  return [
    errorInstance instanceof Error ? errorInstance.message : String(errorInstance),
    counterexample === null ? 'no sequence' : sequenceText(counterexample[0]),
    `reproduce with: ${settings.join(' ')} npx --no -- vitest run test/differential/sequences.test.ts`,
  ].join('\n');
}
