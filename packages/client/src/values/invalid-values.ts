/**
 * Reports stored values that cannot be decoded, such as malformed JSON, without ending the loop.
 */
import { errorText } from '../common/errors.ts';
import { callListener, warn } from '../common/listener.ts';

/** Maximum warnings per loop. A prefix may contain thousands of values in another format. */
const warningsMax = 10;

export class InvalidValues {
  readonly #onInvalid: ((error: unknown) => void) | undefined;
  #warnings = 0;

  /** Without a callback, the first few errors are emitted as process warnings. */
  constructor(onInvalid: ((error: unknown) => void) | undefined) {
    this.#onInvalid = onInvalid;
  }

  report(error: unknown): void {
    if (this.#onInvalid !== undefined) callListener(this.#onInvalid, error);
    else if (++this.#warnings < warningsMax) warn(errorText(error));
    else if (this.#warnings === warningsMax) warn(`${errorText(error)}; set onInvalid to receive further errors`);
  }
}
