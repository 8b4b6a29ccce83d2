/**
 * Fills a tiny quota with history, again and again. Members must compact before they reject a
 * write, and disarm the alarms that they raise when compaction is not possible.
 */
import { services } from '@quorate/proto';
import { pick } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { WorkloadType } from './workload.ts';

/** Number of writes in a row that a healthy quorum must accept. Together they exceed the quota. */
const streakMin = 40;

export const quotaWorkload: WorkloadType = {
  name: 'quota',
  // The smallest store has 12 KiB.
  settings: (random) => ({
    quotaBackendBytes: 40_000 + random.below(12_000),
    compactOnNoSpace: true,
    disarmNoSpace: true,
  }),
  start({ cluster, scheduler, random, tally }) {
    let healthy: readonly SimMember[] | undefined;
    const rejected = cluster.sometimes.declare('quota: a write is rejected', 1);
    let streak = 0;
    let isStopped = false;
    const fill = async (): Promise<void> => {
      while (!isStopped && streak < streakMin) {
        const request = { key: Buffer.from(`fill/${random.below(2)}`), value: Buffer.alloc(1_500) };
        const sent = cluster.requests.send(pick(random, healthy ?? cluster.members), services.kv.methods.put, request);
        const { error } = await cluster.within(1_000, sent);
        if (error === 'noSpace') tally('writes rejected by the quota');
        rejected(error === 'noSpace');
        streak = error === undefined && healthy !== undefined ? streak + 1 : 0;
        await scheduler.sleep(random.below(100));
      }
    };
    cluster.spawn(fill());
    return {
      healed(members) {
        healthy = members;
      },
      waitingFor: () => (streak < streakMin ? 'compactions to keep up with writes' : undefined),
      stop() {
        isStopped = true;
      },
    };
  },
};
