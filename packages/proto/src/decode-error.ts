/** The error for malformed protobuf input. */

/**
 * Thrown when input is not a valid protobuf message of the expected type. The message gives the
 * reason and offset, but never includes the input.
 */
export class DecodeError extends Error {
  /** Offset of the error in the input. */
  readonly offset: number;

  constructor(reason: string, offset: number) {
    super(`malformed message: ${reason} at byte ${offset}`);
    this.name = 'DecodeError';
    this.offset = offset;
  }
}
