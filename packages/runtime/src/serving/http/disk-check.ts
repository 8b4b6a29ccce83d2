/** The liveness check that fails on a hung disk. See docs/internals/slow-disks.md for the invariants. */
import { randomFill } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Member } from '@quorate/server';

/** How long a WAL write may take. A failed liveness probe restarts the member, so this is as generous as the store's limit. */
const walStallMsMax = 60_000;
/** How long to wait for the thread pool, which is within the default timeout of a Kubernetes probe. */
const poolWaitMsMax = 200;

/** The pending probe of the thread pool. Checks share it, so that they do not pile up in a full pool. */
let poolProbe: Promise<boolean> | undefined;

/** Rejects if the member's store or WAL is stalled. */
export async function checkDisk(member: Pick<Member, 'isStoreStalled' | 'walWriteMs'>): Promise<void> {
  if (member.isStoreStalled) throw new Error("an operation on the store's disk is not completing");
  // In a full pool, the write may not have reached the disk yet.
  if (member.walWriteMs > walStallMsMax && (await isPoolResponsive()) && member.walWriteMs > walStallMsMax)
    throw new Error(`a WAL write has not completed for ${Math.round(member.walWriteMs)} ms`);
}

function isPoolResponsive(): Promise<boolean> {
  poolProbe ??= new Promise((resolve) => {
    randomFill(new Uint8Array(1), () => {
      poolProbe = undefined;
      resolve(true);
    });
  });
  return Promise.race([poolProbe, sleep(poolWaitMsMax, false, { ref: false })]);
}
