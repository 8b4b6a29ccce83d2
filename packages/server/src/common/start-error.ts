/** The error of a member that cannot start, or continue, with its settings. */

/** A mistake in how the member was started; the text says what to do. Nothing was written. */
export class StartError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'StartError';
  }
}
