/**
 * Clients that run every kind of read and write on a few keys, through one endpoint at a time, and
 * record each call. Values are unique, so that every effect can be traced to its write.
 */

import type { Call, Caller, CallResult, History, Outcome, StoredValue } from '@quorate/checker';
import { type CallOptions, type Client, compare, op, RpcError } from '@quorate/client';
import type { ResponseHeader } from '@quorate/proto';
import { type CheckContext, keyIn, nameOf } from './context.ts';

/**
 * The workload switches to a new group of keys periodically, which keeps the history of each key
 * short enough for a linearizability checker to search.
 */
const keysPerGroup = 8;
const callsPerGroup = 2_000;
/** Average number of calls before a client switches endpoints. It also switches after a failure. */
const callsPerEndpoint = 50;

export class KvWorkload {
  readonly #context: CheckContext;
  readonly #history: History;
  readonly #clients: readonly Client[];
  /** Current endpoint index of each client. */
  readonly #endpointIndexes: number[];
  /** Last observed state of each key, so that compare-and-swap calls can succeed. */
  #seen = new Map<string, StoredValue | undefined>();
  #group = 0;

  constructor(context: CheckContext, { history, count }: { readonly history: History; readonly count: number }) {
    this.#context = context;
    this.#history = history;
    this.#clients = Array.from({ length: count }, () => context.open());
    this.#endpointIndexes = this.#clients.map((_, client) => client);
  }

  /** Makes a random call. Rejects if there is no response. */
  async callAny(client: number): Promise<void> {
    if (this.#context.random.below(callsPerEndpoint) === 0) this.#endpointIndexes[client]! += 1;
    await this.#call(client, this.#draw(this.#nextValue(client)));
  }

  /** Makes a final write through the first endpoint that responds. */
  async callLast(): Promise<void> {
    for (const _ of this.#context.endpoints) {
      const isDone = await this.#call(0, { kind: 'put', key: 'last', value: this.#nextValue(0) }).then(
        () => true,
        () => false,
      );
      if (isDone) return;
    }
  }

  /** Returns the value for the next call. An attempt that failed keeps its value, so a retry gets a new one. */
  #nextValue(client: number): string {
    return `${client}.${this.#history.operations.length}`;
  }

  async #call(client: number, call: Call): Promise<void> {
    const { endpoints, clock, call: limits } = this.#context;
    const caller: Caller = { client, endpoint: endpoints[this.#endpointIndexes[client]! % endpoints.length]! };
    const operation = this.#history.begin(call, clock.nowMs(), caller);
    const options: CallOptions = { ...limits, endpoint: caller.endpoint, retry: 'never' };
    try {
      const outcome = await execute(this.#context, { client: this.#clients[client]!, call, options });
      this.#history.end(operation, outcome, clock.nowMs());
      if (outcome.at === 'ok') this.#learn(call, outcome.result);
    } catch (error) {
      const isUnsent = error instanceof RpcError && !error.sent;
      const outcome: Outcome = isUnsent ? { at: 'refused', reason: error.details } : { at: 'unknown' };
      this.#history.end(operation, outcome, clock.nowMs());
      this.#endpointIndexes[client]! += 1;
      throw error;
    }
  }

  #draw(value: string): Call {
    const { random } = this.#context;
    const group = Math.floor(this.#history.operations.length / callsPerGroup);
    if (group !== this.#group) this.#seen = new Map();
    this.#group = group;
    const keys = Array.from({ length: keysPerGroup }, (_, i) => `${group}/${i}`);
    const first = random.below(keysPerGroup);
    const key = keys[first]!;
    const dice = random.below(100);
    if (dice < 32) return { kind: 'put', key, value };
    if (dice < 54) return { kind: 'get', key, serializable: false };
    if (dice < 65) return { kind: 'get', key, serializable: true };
    if (dice < 71) return { kind: 'delete', key };
    if (dice < 73) return { kind: 'clear', key: `${group}/`, keys };
    if (dice < 79) return { kind: 'list', key: `${group}/`, keys, serializable: dice < 75 };
    if (dice < 83) {
      const pairs = [0, 1, 2].map((i) => [keys[(first + i) % keysPerGroup]!, `${value}.${i}`] as const);
      return { kind: 'fill', key: `${group}/`, pairs };
    }
    const held = this.#seen.get(key);
    return { kind: 'swap', key, expectModRevision: held?.modRevision ?? 0, expected: held?.value, value };
  }

  #learn(call: Call, result: CallResult): void {
    if (result.kind === 'get') this.#seen.set(call.key, result.found);
    else if (call.kind === 'put' || (call.kind === 'swap' && result.kind === 'swap' && result.succeeded))
      this.#seen.set(call.key, { value: call.value, modRevision: result.revision });
  }
}

interface CallRequest {
  readonly client: Client;
  readonly call: Call;
  readonly options: CallOptions;
}

async function execute(context: CheckContext, { client: { kv }, call, options }: CallRequest): Promise<Outcome> {
  const key = keyIn(context, 'key/', call.key);
  const ok = ({ header }: { readonly header: ResponseHeader }, result: CallResult): Outcome => {
    const { clusterId, memberId } = header;
    return { at: 'ok', result, from: { clusterId, memberId } };
  };
  switch (call.kind) {
    case 'put': {
      const response = await kv.put(key, call.value, {}, options);
      return ok(response, { kind: 'put', revision: response.header.revision });
    }
    case 'fill': {
      const success = call.pairs.map(([name, value]) => op.put(keyIn(context, 'key/', name), value));
      const response = await kv.txn({ success }, options);
      return ok(response, { kind: 'fill', revision: response.header.revision });
    }
    case 'get': {
      const response = await kv.get(key, { serializable: call.serializable }, options);
      const held = response.kvs[0];
      const found = held && { value: held.value.toString(), modRevision: held.modRevision };
      return ok(response, { kind: 'get', revision: response.header.revision, found });
    }
    case 'list': {
      const response = await kv.get(key, { prefix: true, serializable: call.serializable }, options);
      const found = response.kvs.map((one) => [nameOf(context, one.key), one.value.toString()] as const);
      return ok(response, { kind: 'list', revision: response.header.revision, found });
    }
    case 'delete': {
      const response = await kv.delete(key, {}, options);
      return ok(response, { kind: 'delete', revision: response.header.revision, deleted: response.deleted });
    }
    case 'clear': {
      const response = await kv.delete(key, { prefix: true, prevKv: true }, options);
      const deleted = response.prevKvs.map((one) => nameOf(context, one.key));
      return ok(response, { kind: 'clear', revision: response.header.revision, deleted });
    }
    case 'swap': {
      const guard = compare.modRevision(key, '=', call.expectModRevision);
      const response = await kv.txn({ compare: [guard], success: [op.put(key, call.value)] }, options);
      return ok(response, { kind: 'swap', revision: response.header.revision, succeeded: response.succeeded });
    }
  }
}
