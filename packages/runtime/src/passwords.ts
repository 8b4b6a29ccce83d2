/**
 * Hashes and verifies passwords with bcrypt on a worker thread. A hash takes about 100 ms of CPU
 * time, which must not block the main thread or the thread pool that writes the WAL. Requests run
 * one at a time, so a flood of logins takes at most one thread's share of the CPU. That thread has
 * normal priority, because a lower one would also yield to every other process on the host. In a
 * bundle, where the worker cannot load bcrypt, the main thread hashes instead.
 *
 * All clients log in again after a member restarts, so verified passwords are cached as keyed
 * digests until the process exits or the password changes.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { createRequire } from 'node:module';
import { KvError } from '@quorate/proto';
import type { PasswordHasher } from '@quorate/server';
import { startWorkerThread, type WorkerThread } from './worker-thread.ts';

/** The worker's source is inline, so that it also works in a bundle. */
const source = `
const bcrypt = require(parent.data.library);
parent.listen(({ password, hash, cost }) => {
  parent.post(hash === undefined ? bcrypt.hashSync(password, cost) : matches(password, hash));
});
function matches(password, hash) {
  try {
    return bcrypt.compareSync(password, hash);
  } catch {
    // Root can store any text as a hash. No password matches an invalid one.
    return false;
  }
}`;
/** Maximum number of queued requests. Further requests are rejected. */
const waitingMax = 1_000;
/** Maximum number of cached passwords. The oldest is evicted first. */
const cachedMax = 10_000;

type HashRequest = { readonly password: string } & ({ readonly hash: string } | { readonly cost: number });

interface Waiting {
  readonly request: HashRequest;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

const findBcrypt = (): string => createRequire(import.meta.url).resolve('bcryptjs');

export class ThreadedPasswords implements PasswordHasher {
  /** Pending requests. The worker responds in this order. */
  #waiting: Waiting[] = [];
  #worker: WorkerThread<HashRequest> | undefined;
  #isOnMainThread = false;
  readonly #findLibrary: () => string;
  readonly #digestKey = randomBytes(32);
  /** Maps each hash to the keyed digest of its verified password. */
  readonly #verified = new Map<string, string>();
  /** Comparisons in flight, by hash and digest. */
  readonly #comparing = new Map<string, Promise<boolean>>();

  /** `findLibrary` returns the path of bcryptjs for the worker. Tests can override it. */
  constructor(findLibrary: () => string = findBcrypt) {
    this.#findLibrary = findLibrary;
  }

  async hash(password: string, cost: number): Promise<string> {
    const hash = await this.#submit({ password, cost });
    if (typeof hash !== 'string') throw new Error('cannot hash the password: bcrypt did not return a string');
    return hash;
  }

  matches(password: string, hash: string): Promise<boolean> {
    const digest = createHmac('sha256', this.#digestKey).update(password).digest('base64');
    if (this.#verified.get(hash) === digest) return Promise.resolve(true);
    const request = `${hash} ${digest}`;
    const known = this.#comparing.get(request);
    if (known !== undefined) return known;
    const comparing = this.#compare(password, hash, digest).finally(() => this.#comparing.delete(request));
    this.#comparing.set(request, comparing);
    return comparing;
  }

  async #compare(password: string, hash: string, digest: string): Promise<boolean> {
    // Go, and therefore etcd, treats all minor versions of bcrypt 2 as equivalent.
    const sameVersion = hash.replace(/^\$2[^$]?\$/, '$2b$');
    if ((await this.#submit({ password, hash: sameVersion })) !== true) return false;
    this.#verified.set(hash, digest);
    const [oldest] = this.#verified.keys();
    if (this.#verified.size > cachedMax) this.#verified.delete(oldest!);
    return true;
  }

  #submit(request: HashRequest): Promise<unknown> {
    if (this.#waiting.length >= waitingMax) return Promise.reject(new KvError('tooManyRequests'));
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, resolve, reject });
      if (!this.#isOnMainThread) this.#post(request);
      else if (this.#waiting.length === 1) void this.#runOnMainThread();
    });
  }

  #post(request: HashRequest): void {
    try {
      this.#worker ??= this.#startWorker();
      this.#worker.post(request);
    } catch {
      this.#fallBack();
    }
  }

  /** Starts the worker on the first request. It does not keep the process alive. */
  #startWorker(): WorkerThread<HashRequest> {
    let hasWorked = false;
    const worker = startWorkerThread<HashRequest, unknown>({
      name: 'passwords',
      program: { source, loadsPackages: true },
      data: { library: this.#findLibrary() },
      receive: (result) => {
        hasWorked = true;
        this.#waiting.shift()!.resolve(result);
      },
      exited: (cause) => {
        this.#worker = undefined;
        if (hasWorked) for (const { reject } of this.#waiting.splice(0)) reject(cause);
        else this.#fallBack();
      },
    });
    worker.unref();
    return worker;
  }

  #fallBack(): void {
    this.#isOnMainThread = true;
    void this.#runOnMainThread();
  }

  /** Drains the queue one request at a time. bcryptjs yields to the event loop every 100 ms. */
  async #runOnMainThread(): Promise<void> {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      await compute(next.request).then(next.resolve, next.reject);
      this.#waiting.shift();
    }
  }
}

/** The main-thread equivalent of {@link source}, with an import that bundlers can follow. */
async function compute(request: HashRequest): Promise<string | boolean> {
  const bcrypt = await import('bcryptjs');
  if ('cost' in request) return bcrypt.hash(request.password, request.cost);
  return bcrypt.compare(request.password, request.hash).catch(() => false);
}
