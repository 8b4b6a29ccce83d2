/** Runs an erasure, and follows its progress. */
import { maintenanceService, Status } from '@quorate/proto';
import { type CallOptions, parseOperation } from '../calls/call-options.ts';
import type { Caller } from '../calls/caller.ts';
import { RpcError } from '../common/errors.ts';

/** A step of an erasure that begins on a member. */
export interface ErasureProgress {
  /** `check` runs first and last. `rewrite` replaces the member's files, and takes most of the time. */
  readonly step: 'check' | 'compact' | 'rewrite';
  /** The member's name. */
  readonly member: string;
}

/** Options of an erasure. */
export interface EraseHistoryOptions extends CallOptions {
  /** Called when a member begins a step. */
  readonly onProgress?: ((progress: ErasureProgress) => void) | undefined;
}

export async function eraseHistory(caller: Caller, options: EraseHistoryOptions): Promise<void> {
  const { onProgress, ...call } = parseOperation<Pick<EraseHistoryOptions, 'onProgress'>>('eraseHistory', options, {
    onProgress: 'callback',
  });
  try {
    for await (const { step, member } of caller.serverStream(maintenanceService.methods.eraseHistory, {}, call)) {
      if (step === 'done') return;
      onProgress?.({ step: step as ErasureProgress['step'], member });
    }
  } catch (error) {
    if (!(error instanceof RpcError) || error.status !== Status.UNIMPLEMENTED) throw error;
    const { status, endpoint, sent } = error;
    const details = `cannot erase the history of the member at ${endpoint}: it runs etcd, or version 0.18.0 or earlier`;
    throw new RpcError({ status, endpoint, sent, details }, { cause: error });
  }
  throw new Error('the erasure was interrupted; run it again');
}
