/**
 * A scenario defines the cluster size, configuration and faults of a simulation. It draws them from
 * the seeded generator in a fixed order, so that a seed always produces the same run.
 */
import { type CrashPointName, crashPointNames, type Random } from '@quorate/base';
import { type Fault, type PlannedFault, planFaults } from './faults.ts';
import type { SimConfig } from './sim-cluster.ts';
import type { CrashKind } from './sim-member.ts';

export interface Scenario {
  readonly name: string;
  /** Mixed into the seed, so that scenarios do not share their random numbers. */
  readonly salt: number;
  /** Duration of the fault phase, in virtual milliseconds. */
  readonly disturbedMs: number;
  /**
   * Clients send back-to-back requests to the leader. Otherwise they pause between requests and use
   * any member.
   */
  readonly isEager?: boolean;
  drawSize(random: Random): number;
  drawConfig(random: Random): SimConfig;
  /** Plans the faults. `count` overrides their number. */
  plan(random: Random, options: { readonly size: number; readonly count: number | undefined }): PlannedFault[];
}

/** The default scenario: at least 30 faults, drawn from all kinds. */
export const everything: Scenario = {
  name: 'everything',
  salt: 0x5eed,
  disturbedMs: 40_000,
  drawSize: (random) => {
    const dice = random.below(10);
    if (dice < 2) return 1;
    return dice < 9 ? 3 : 5;
  },
  // Small limits make rare paths common: snapshots, segment rotation, and slices and batches of
  // every size.
  drawConfig: (random) => ({
    snapshotCount: 5 + random.below(random.below(2) === 0 ? 50 : 500),
    snapshotCatchUpEntries: 1 + random.below(60),
    keptLogBytes: random.below(2) === 0 ? 0 : -1,
    backendBatchIntervalMs: 1 + random.below(200),
    backendBatchLimit: 1 + random.below(500),
    compactionBatchLimit: 1 + random.below(20),
    walSegmentBytes: 4096 * (1 + random.below(16)),
    applySliceMs: 0,
    applySliceKeys: 1 + random.below(4),
    indexFileVersionsMin: 1 + random.below(60),
  }),
  plan: (random, { size, count }) =>
    planFaults(random, { size, count: count ?? 30 + random.below(16), durationMs: everything.disturbedMs }),
};

/**
 * Clients send back-to-back requests to the leader, so followers lag as far as the leader allows
 * while faults hit all members.
 */
export const eager: Scenario = {
  ...everything,
  name: 'eager callers',
  salt: 0xea9e2,
  disturbedMs: 4_000,
  isEager: true,
  drawSize: (random) => (random.below(4) === 0 ? 5 : 3),
  plan: (random, { size, count }) =>
    planFaults(random, { size, count: count ?? 4 + random.below(5), durationMs: eager.disturbedMs }),
};

/**
 * A quota so small that history fills it repeatedly. Members must compact before they reject a
 * write, and disarm the alarms that they raise when compaction fails.
 */
export const full: Scenario = {
  ...everything,
  name: 'a full store',
  salt: 0xf011,
  disturbedMs: 15_000,
  drawSize: (random) => (random.below(3) === 0 ? 1 : 3),
  drawConfig: (random) => ({
    ...everything.drawConfig(random),
    // The smallest store has 12 KiB.
    quotaBackendBytes: 21_000 + random.below(12_000),
    compactOnNoSpace: true,
    disarmNoSpace: true,
    ...(random.below(2) === 0
      ? {}
      : { autoCompaction: { mode: 'periodic', periodMs: 10_000, versionsMax: 20 + random.below(100) } }),
  }),
  plan: (random, { size, count }) =>
    planFaults(random, { size, count: count ?? 8 + random.below(8), durationMs: full.disturbedMs }),
};

/**
 * Members take turns being down until they need a snapshot. Another fault hits during the transfer:
 * either side crashes at one of its steps, the disk is slow, the link breaks, or leadership moves.
 */
export const lagging: Scenario = {
  name: 'a member that lags is sent a snapshot',
  salt: 0x1a66ed,
  disturbedMs: 15_000,
  drawSize: (random) => (random.below(4) === 0 ? 5 : 3),
  drawConfig: (random) => ({
    snapshotCount: 2 + random.below(12),
    snapshotCatchUpEntries: 1 + random.below(4),
    keptLogBytes: 0,
    snapshotBytesPerSecond: random.below(2) === 0 ? 0 : 2_000 + random.below(20_000),
    // Small, so that entries retained for a receiver soon spill to a file.
    logWindowBytesMax: 4_000,
    backendBatchIntervalMs: 1 + random.below(200),
    backendBatchLimit: 1 + random.below(100),
    compactionBatchLimit: 1 + random.below(20),
    walSegmentBytes: 4096 * (1 + random.below(4)),
    applySliceMs: 0,
    applySliceKeys: 1 + random.below(4),
  }),
  plan: (random, { size }) => planLagging(random, size, lagging.disturbedMs),
};

function planLagging(random: Random, size: number, durationMs: number): PlannedFault[] {
  const plan: PlannedFault[] = [];
  for (let atMs = random.below(1_000); atMs < durationMs; atMs += 1_000 + random.below(1_500)) {
    const member = random.below(size);
    const awayMs = 800 + random.below(2_500);
    plan.push({ atMs, fault: awayFor(random, { member, size, awayMs }) });
    const backMs = atMs + awayMs;
    plan.push({ atMs: backMs + 1 + random.below(600), fault: drawTransferFault(random, member, size) });
    atMs = backMs;
  }
  return plan.filter(({ atMs }) => atMs < durationMs).sort((a, b) => a.atMs - b.atMs);
}

function awayFor(random: Random, away: { member: number; size: number; awayMs: number }): Fault {
  const { member, size, awayMs } = away;
  const dice = random.below(4);
  if (dice < 2) return { kind: 'crash', member, how: drawHow(random), downMs: awayMs };
  if (dice === 2) return { kind: 'pause', member, forMs: awayMs };
  const others = Array.from({ length: size }, (_, i) => i).filter((other) => other !== member);
  const links = others.flatMap((other) => [[member, other] as const, [other, member] as const]);
  return { kind: 'cut', links, forMs: awayMs };
}

/**
 * Members take turns being down, and return with a slow disk while clients read and write. They
 * catch up from the log alone, and the network has no faults.
 */
export const returning: Scenario = {
  ...lagging,
  name: 'a slow member comes back',
  salt: 0x4e70,
  drawConfig: (random) => ({
    ...lagging.drawConfig(random),
    // The missing entries are either never compacted or retained for the member, mostly in files.
    ...(random.below(2) === 0 ? { snapshotCount: 10_000, snapshotCatchUpEntries: 10_000 } : { keptLogBytes: 2 ** 30 }),
  }),
  plan: (random, { size }) => planReturns(random, size, returning.disturbedMs),
};

function planReturns(random: Random, size: number, durationMs: number): PlannedFault[] {
  const plan: PlannedFault[] = [];
  for (let atMs = random.below(1_000); atMs < durationMs; atMs += 1_000 + random.below(1_500)) {
    const member = random.below(size);
    const awayMs = 800 + random.below(2_500);
    const isPaused = random.below(2) === 0;
    plan.push({
      atMs,
      fault: isPaused
        ? { kind: 'pause', member, forMs: awayMs }
        : { kind: 'crash', member, how: drawHow(random), downMs: awayMs },
    });
    atMs += awayMs;
    const slow = {
      kind: 'slowDisk',
      member,
      delayMs: 10 + random.below(900),
      forMs: 1_000 + random.below(2_000),
    } as const;
    plan.push({ atMs: atMs - 1, fault: slow });
  }
  return plan;
}

/** Picks a fault for the returning member, or for a member that may send it the snapshot. */
function drawTransferFault(random: Random, member: number, size: number): Fault {
  const anyMember = random.below(size);
  const downMs = 1 + random.below(1_000);
  const dice = random.below(10);
  if (dice < 5) {
    const name = snapshotPoints[random.below(snapshotPoints.length)]!;
    const isSender = name === 'snapshotBeforeCreate';
    return { kind: 'crashPoint', member: isSender ? anyMember : member, name, nth: 1, how: drawHow(random), downMs };
  }
  if (dice === 5) return { kind: 'crash', member: anyMember, how: drawHow(random), downMs };
  if (dice === 6) return { kind: 'slowDisk', member, delayMs: 10 + random.below(500), forMs: 2 * downMs };
  if (dice === 7) return { kind: 'cut', links: [[anyMember, member]], forMs: downMs };
  if (dice === 8) return { kind: 'compact', member: anyMember, behind: random.below(20) };
  return { kind: 'moveLeader', to: anyMember };
}

const snapshotPoints: readonly CrashPointName[] = crashPointNames.filter((name) => name.startsWith('snapshot'));

function drawHow(random: Random): CrashKind {
  return random.below(2) === 0 ? 'process' : 'power';
}
