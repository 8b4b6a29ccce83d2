/** The exit codes of kvctl, which are etcdctl's, and the error that carries one. */
import type { ByteString } from './text/bytes.ts';

/** Exit codes, which match etcdctl. */
export const Exit = {
  success: 0,
  /** The request failed, or a flag is unknown. */
  error: 1,
  /** No usable endpoint. */
  badConnection: 2,
  /** The input to `txn` is malformed. */
  invalidInput: 3,
  /** A flag has an unsupported value. */
  badFeature: 4,
  /** The server canceled a watch. */
  interrupted: 5,
  /** The arguments are invalid. */
  badArgs: 128,
} as const;

/** An error that makes kvctl print `Error: <message>` to stderr and exit with a code. */
export class ExitError extends Error {
  /** An {@link Exit} code, or the exit code of a child process. */
  readonly code: number;
  /** Additional lines for stderr, such as a usage hint. */
  readonly hint: string;

  constructor(code: number, message: ByteString, hint = '') {
    super(message);
    this.name = 'ExitError';
    this.code = code;
    this.hint = hint;
  }
}
