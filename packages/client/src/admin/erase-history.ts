/** Runs an erasure, and follows its progress. */
import { maintenanceService, Status } from '@quorate/proto';
import { type CallOptions, parseOperation } from '../calls/call-options.ts';
import type { Caller } from '../calls/caller.ts';
import { embeddedEndpoint } from '../calls/embedded-pool.ts';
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

const interrupted = 'the erasure was interrupted; run it again';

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
    if (!(error instanceof RpcError)) throw error;
    const { status, endpoint, sent } = error;
    const details = detailsOf(error);
    throw details === undefined ? error : new RpcError({ status, endpoint, sent, details }, { cause: error });
  }
  throw new Error(interrupted);
}

/** Explains the failures whose own message does not say what to do. */
function detailsOf({ status, endpoint, sent, details }: RpcError): string | undefined {
  if (status === Status.UNAVAILABLE && sent) return `${interrupted} (${details})`;
  if (status !== Status.UNIMPLEMENTED) return undefined;
  return endpoint === embeddedEndpoint
    ? 'cannot erase the history: the process that runs the member has version 0.18.0; upgrade it'
    : `cannot erase the history of the member at ${endpoint}: it runs etcd, or version 0.18.0 or earlier`;
}
