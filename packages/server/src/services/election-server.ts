/** The Election service (etcd's v3election), built on the client library's `Election`. */
import { Election } from '@quorate/client';
import type { Contender } from '@quorate/client/internal';
import {
  type CampaignRequest,
  CampaignResponse,
  KvError,
  LeaderKey,
  type LeaderRequest,
  LeaderResponse,
  type ProclaimRequest,
  ProclaimResponse,
  type ResignRequest,
  ResignResponse,
} from '@quorate/proto';
import type { ServerCall, ServerStream } from '@quorate/rpc';
import { LockAcquirer } from './lock-acquirer.ts';
import type { RecipeClient } from './recipe-client.ts';
import { recipeError } from './recipe-error.ts';

export class ElectionServer {
  readonly #client: RecipeClient;
  readonly #acquirer = new LockAcquirer();

  constructor(client: RecipeClient) {
    this.#client = client;
  }

  /**
   * Resolves when the caller is the leader of `name`. As in etcd, the header is from the write that
   * created the candidate's key. Unlike etcd, the campaign fails if its lease expires while it
   * waits.
   */
  campaign({ name, lease, value }: CampaignRequest, call: ServerCall): Promise<CampaignResponse> {
    return this.#client.run(call, lease, async (contender) => {
      const { key, revision, queuedHeader } = await this.#acquirer.acquire(contender, name, value);
      const leader = LeaderKey.create({ name, key, rev: revision, lease: contender.lease });
      return CampaignResponse.create({ header: queuedHeader, leader });
    });
  }

  proclaim({ leader, value }: ProclaimRequest, call: ServerCall): Promise<ProclaimResponse> {
    return this.#resume(leader, call, async (election) => {
      await election.proclaim(value);
      return ProclaimResponse.create({ header: election.header });
    });
  }

  leader({ name }: LeaderRequest, call: ServerCall): Promise<LeaderResponse> {
    return this.#client.run(call, undefined, async (contender) => {
      const election = new Election(contender, name);
      const kv = await election.leader();
      return LeaderResponse.create({ header: election.header, kv });
    });
  }

  /** Gives up leadership. Succeeds even if another candidate has already become the leader. */
  resign({ leader }: ResignRequest, call: ServerCall): Promise<ResignResponse> {
    return this.#resume(leader, call, async (election) => {
      await election.resign();
      return ResignResponse.create({ header: election.header });
    });
  }

  /** Streams the current leader, then every proclamation and leader change, until canceled. */
  observe({ name }: LeaderRequest, call: ServerCall, stream: ServerStream<LeaderResponse>): void {
    stream.sendHeaders();
    this.#client
      .run(call, undefined, (contender) => sendLeaders(contender, name, stream))
      .catch((error: unknown) => stream.fail(recipeError(error)));
  }

  async #resume<T>(
    leader: LeaderKey | undefined,
    call: ServerCall,
    body: (election: Election) => Promise<T>,
  ): Promise<T> {
    if (leader === undefined) throw new KvError('missingLeaderKey');
    const { name, lease, key, rev: revision } = leader;
    return this.#client.run(call, lease, (contender) => body(Election.resume(contender, name, { key, revision })));
  }
}

async function sendLeaders(contender: Contender, name: Buffer, stream: ServerStream<LeaderResponse>): Promise<void> {
  const signal = contender.done;
  let goOn = (): void => {};
  stream.onDrain(() => goOn());
  signal.addEventListener('abort', () => goOn(), { once: true });
  for await (const { kv, header } of new Election(contender, name).observe({ signal })) {
    if (stream.send(LeaderResponse.create({ header, kv })) || signal.aborted) continue;
    await new Promise<void>((resolve) => {
      goOn = resolve;
    });
  }
}
