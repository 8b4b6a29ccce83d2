/** Messages between the main thread and the workers that read large ranges. */
import type { RowSource } from '@quorate/backend';

/** A request to read rows. */
export interface ListRequest {
  readonly source: RowSource;
  readonly revisions: Float64Array;
  readonly sizeBytes: number;
  readonly keysOnly: boolean;
}

/**
 * A worker's response, or undefined if it could not read the file. Responses arrive in request
 * order.
 */
export type ListResponse = { readonly bytes: Uint8Array; readonly missing: readonly number[] } | undefined;
