/** Messages between the main thread and the workers that read large ranges. */

/** A request to read rows. */
export interface ListRequest {
  readonly descriptor: number;
  /** Identifies the file, because descriptor numbers can be reused. */
  readonly fileId: number;
  readonly revisions: Float64Array;
  readonly sizeBytes: number;
  readonly keysOnly: boolean;
}

/**
 * A worker's response, or undefined if it could not read the file. Responses arrive in request
 * order.
 */
export type ListResponse = { readonly bytes: Uint8Array; readonly missing: readonly number[] } | undefined;
