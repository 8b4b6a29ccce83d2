/**
 * Reads certificate files again when they change, without a restart; TLS options are made of them
 * in `context-options.ts`. The files are checked each time the value is needed, which is once per
 * connection; Kubernetes and others replace files in ways that change notifications miss. Files
 * that make no value, a certificate whose key is not there yet, leave the value before in place.
 */
import { readFileSync, statSync } from 'node:fs';
import { TlsError } from './settings.ts';

export interface FromFilesOptions<T> {
  /** Empty paths stand for no file. */
  readonly paths: readonly string[];
  /** Makes the value from the files' bytes, undefined for those without a path. May throw. */
  readonly make: (contents: readonly (Buffer | undefined)[]) => T;
  /** Changed files that make no value; said once per change. */
  readonly onFailure: (error: TlsError) => void;
}

export class FromFiles<T> {
  readonly #options: FromFilesOptions<T>;
  #stamp: string;
  #value: T;

  /** Throws TlsError when the files make no value now. */
  constructor(options: FromFilesOptions<T>) {
    this.#options = options;
    this.#stamp = this.#stampNow();
    this.#value = this.#make();
  }

  /** The value of the files as they are. */
  get current(): T {
    const stamp = this.#stampNow();
    if (stamp === this.#stamp) return this.#value;
    this.#stamp = stamp;
    try {
      this.#value = this.#make();
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      this.#options.onFailure(error);
    }
    return this.#value;
  }

  /** Changes whenever a file is written or replaced, or can be reached no more. */
  #stampNow(): string {
    return this.#options.paths.map(stampOf).join(', ');
  }

  #make(): T {
    try {
      return this.#options.make(this.#options.paths.map((path) => (path === '' ? undefined : read(path))));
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
    return readFileSync(path);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw new TlsError(`open ${path}: ${code === 'ENOENT' ? 'no such file or directory' : message}`, { cause: error });
  }
}

/**
 * Go's messages for the two most common mistakes, plain ones for things that a newer OpenSSL
 * refuses, OpenSSL's own for the others.
 */
function reasonOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === 'ERR_OSSL_X509_KEY_VALUES_MISMATCH') return 'tls: private key does not match public key';
  if (code === 'ERR_OSSL_PEM_NO_START_LINE') return 'tls: failed to find any PEM data';
  if (code?.endsWith('_KEY_TOO_SMALL') === true) {
    return 'the key is too short for this version of Node.js: use RSA with at least 2048 bits, or ECDSA';
  }
  if (code?.endsWith('_MD_TOO_WEAK') === true) {
    return 'the certificate is signed with a hash that this version of Node.js refuses: use SHA-256';
  }
  return message;
}
