/** The error thrown when a member cannot start or continue with its configuration. */
import { brand } from '@quorate/base';

/** A startup configuration error. The message says how to fix it. No data was modified. */
export class StartError extends Error {
  static {
    brand(StartError, 'StartError');
  }

  constructor(message: string) {
    super(message);
    this.name = 'StartError';
  }
}
