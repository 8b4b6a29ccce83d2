/** What the thread of a member and those that read lists for it tell each other. */

/** Rows to read. */
export interface ListOrder {
  readonly descriptor: number;
  /** Another for each file. */
  readonly fileId: number;
  readonly revisions: Float64Array;
  readonly sizeBytes: number;
  readonly keysOnly: boolean;
}

/** The answers come in the order of the orders; undefined when the file could not be read. */
export type ListAnswer = { readonly bytes: Uint8Array; readonly missing: readonly number[] } | undefined;
