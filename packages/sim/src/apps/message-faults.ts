/**
 * Faults of single requests and responses. They are dense enough to hit the short window between
 * two steps of a client, which a fault at a random time almost never does.
 */
import type { Random } from '@quorate/base';
import { pick } from '../cluster/random.ts';

export type MessageFaults = Readonly<typeof noMessageFaults>;

export const noMessageFaults = {
  /** Share of the messages that reset their connection. */
  resetPerMille: 0,
  /** Share of the unary requests that reset their connection, and arrive late. */
  latePerMille: 0,
  /** Share of the resets after which no member is reachable for a while. */
  outagePercent: 0,
  /** Share of the messages that are delayed, each by up to `delayMsMax`. */
  delayPerMille: 0,
  delayMsMax: 1,
  /** Share of the unary calls that take effect, but for which the member reports a timeout. */
  timeoutPerMille: 0,
};

/** Delays that open race windows but cause no timeout, so they cannot excuse a lack of progress. */
export const jitter: MessageFaults = { ...noMessageFaults, delayPerMille: 250, delayMsMax: 150 };

export function drawMessageFaults(random: Random): MessageFaults {
  const [delayPerMille, delayMsMax] = pick(random, [
    [250, 30],
    [200, 200],
    [100, 700],
    [40, 3_000],
  ] as const);
  return {
    resetPerMille: pick(random, [0, 10, 30, 60]),
    latePerMille: pick(random, [0, 0, 40, 120]),
    outagePercent: pick(random, [0, 20, 50]),
    delayPerMille,
    delayMsMax,
    timeoutPerMille: pick(random, [0, 0, 30, 100]),
  };
}

export function describeMessageFaults(faults: MessageFaults): string {
  const { resetPerMille, latePerMille, delayPerMille, delayMsMax, timeoutPerMille } = faults;
  const delays = `${delayPerMille / 10}% are delayed by up to ${delayMsMax} ms`;
  const resets = `${resetPerMille / 10}% reset their connection, ${latePerMille / 10}% arrive after a reset`;
  return `${resets}, ${delays}, ${timeoutPerMille / 10}% time out`;
}

/** Draws no number for a share of 0, so that a fault that is off does not affect a seed. */
export function strikes(random: Random, perMille: number): boolean {
  return perMille > 0 && random.below(1000) < perMille;
}
