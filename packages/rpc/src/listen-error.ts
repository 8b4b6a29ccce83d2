/** The error of a port, which code that opens none also has to recognize. */

/** Thrown when a port cannot be opened. The message includes the address and the reason. */
export class ListenError extends Error {
  /** `address` starts with the network type, `tcp` or `unix`. */
  constructor(address: string, reason: string, cause: unknown) {
    super(`listen ${address}: ${reason}`, { cause });
    this.name = 'ListenError';
  }
}
