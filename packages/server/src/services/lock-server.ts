/** The Lock service (etcd's v3lock). */
import { type LockRequest, LockResponse, type UnlockRequest, UnlockResponse } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';
import { LockAcquirer } from './lock-acquirer.ts';
import type { RecipeClient } from './recipe-client.ts';

export class LockServer {
  readonly #client: RecipeClient;
  readonly #acquirer = new LockAcquirer();

  constructor(client: RecipeClient) {
    this.#client = client;
  }

  /** Resolves when the lock is acquired. A failed or canceled call leaves the queue. */
  lock({ name, lease }: LockRequest, call: ServerCall): Promise<LockResponse> {
    return this.#client.run(call, lease, async (contender) => {
      const { key, frontHeader } = await this.#acquirer.acquire(contender, name);
      return LockResponse.create({ header: frontHeader, key });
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
