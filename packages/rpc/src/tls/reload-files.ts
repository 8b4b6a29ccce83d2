/**
 * Reloads certificate files when they change, without a restart. The files are checked on each use,
 * once per connection, because file watchers miss the way Kubernetes replaces them. If the new
 * files are invalid, such as a certificate whose key is not written yet, the previous value stays
 * in use.
 */
import { statSync } from 'node:fs';
import { readTlsFile } from './read-tls-file.ts';
import { TlsError } from './settings.ts';

export interface FromFilesOptions<T> {
  /** File paths. An empty path means that the file is not configured. */
  readonly paths: readonly string[];
  /** Builds the value from the file contents, with undefined for empty paths. May throw. */
  readonly make: (contents: readonly (Buffer | undefined)[]) => T;
  /** Throws TlsError if changed files must not replace the previous ones, although they would do at startup. */
  readonly checkChange?: (contents: readonly (Buffer | undefined)[]) => void;
  /** Called once per change if the new files are invalid. */
  readonly onFailure: (error: TlsError) => void;
}

export class FileReloader<T> {
  readonly #options: FromFilesOptions<T>;
  #stamp: string;
  #value: T;

  /** Loads the files. Throws TlsError if they are invalid. */
  constructor(options: FromFilesOptions<T>) {
    this.#options = options;
    this.#stamp = this.#stampNow();
    this.#value = this.#make();
  }

  /** The current value, reloaded if the files have changed. */
  get current(): T {
    const stamp = this.#stampNow();
    if (stamp === this.#stamp) return this.#value;
    this.#stamp = stamp;
    try {
      this.#value = this.#make(this.#options.checkChange);
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      this.#options.onFailure(error);
    }
    return this.#value;
  }

  /**
   * Returns a fingerprint that changes when a file is written, replaced or becomes inaccessible.
   */
  #stampNow(): string {
    return this.#options.paths.map(stampOf).join(', ');
  }

  #make(check?: FromFilesOptions<T>['checkChange']): T {
    try {
      const contents = this.#options.paths.map((path) => (path === '' ? undefined : read(path)));
      check?.(contents);
      return this.#options.make(contents);
    } catch (error) {
      if (error instanceof TlsError) throw error;
      throw new TlsError(`${this.#options.paths.filter((path) => path !== '').join(', ')}: ${reasonOf(error)}`, {
        cause: error,
      });
    }
  }
}

function stampOf(path: string): string {
  if (path === '') return '-';
  try {
    const { ino, size, mtimeNs, ctimeNs } = statSync(path, { bigint: true });
    return `${ino} ${size} ${mtimeNs} ${ctimeNs}`;
  } catch (error) {
    return String((error as NodeJS.ErrnoException).code);
  }
}

function read(path: string): Buffer {
  try {
    return readTlsFile(path);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new TlsError(`open ${path}: ${code === 'ENOENT' ? 'no such file or directory' : message}`, { cause: error });
  }
}

/**
 * Describes an OpenSSL error. Uses Go's messages for the two most common mistakes, and explains
 * keys and hashes that newer versions reject.
 */
function reasonOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === 'ERR_OSSL_X509_KEY_VALUES_MISMATCH') return 'tls: private key does not match public key';
  if (code === 'ERR_OSSL_PEM_NO_START_LINE') return 'tls: failed to find any PEM data';
  if (code?.endsWith('_KEY_TOO_SMALL') === true) {
    return 'the key is too short for this version of Node.js: use RSA with at least 2048 bits, or ECDSA';
  }
  if (code?.endsWith('_MD_TOO_WEAK') === true) {
    return 'the certificate is signed with a hash that this version of Node.js rejects: use SHA-256';
  }
  return message;
}
