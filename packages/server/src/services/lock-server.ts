/** The Lock service (etcd's v3lock), built on the client library's `Mutex`. */
import { Mutex } from '@quorate/client';
import { type LockRequest, LockResponse, type UnlockRequest, UnlockResponse } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';
import type { RecipeClient } from './recipe-client.ts';

export class LockServer {
  readonly #client: RecipeClient;

  constructor(client: RecipeClient) {
    this.#client = client;
  }

  /** Resolves when the lock is acquired. A failed or canceled wait leaves no key behind. */
  lock({ name, lease }: LockRequest, call: ServerCall): Promise<LockResponse> {
    return this.#client.run(call, lease, async (contender) => {
      const mutex = new Mutex(contender, name);
      await mutex.lock();
      // The call was canceled, so release the lock instead of holding it until the lease expires.
      if (contender.done.aborted) await mutex.unlock();
      return LockResponse.create({ header: mutex.header, key: mutex.key });
    });
  }

  /** Deletes the lock key regardless of its owner. A missing key is not an error. */
  unlock({ key }: UnlockRequest, call: ServerCall): Promise<UnlockResponse> {
    return this.#client.run(call, undefined, async ({ space }) => {
      const { header } = await space.kv.delete(key);
      return UnlockResponse.create({ header });
    });
  }
}
