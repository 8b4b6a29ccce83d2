/** The error thrown when a member cannot start or continue with its configuration. */

/** A startup configuration error. The message says how to fix it. No data was modified. */
export class StartError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'StartError';
  }
}
