/**
 * Saves the state that an active member passes to its successor. Without exactly-once writes, as on
 * etcd, an attempt can arrive after its retry and after later saves. Each attempt therefore applies
 * only if the state has not changed since the last response.
 */
import { type Bytes, compare, type Limits, op, type Space } from '@quorate/client';
import { copyBytes, parseCallOptions, toBuffer } from '@quorate/client/internal';
import type { Compare } from '@quorate/proto';

/** An operation was not performed because the member no longer holds the role. */
export class RoleLostError extends Error {
  constructor() {
    super('this member is no longer active');
    this.name = 'RoleLostError';
  }
}

/** The key of a role, its create revision, and the comparison that holds while it is active. */
interface Fence {
  readonly key: string;
  readonly token: number;
  isActive(): Compare;
}

const stateBytesMax = 1024 * 1024;

export class StateWriter {
  readonly #space: Space;
  readonly #key: string;
  readonly #fence: Fence;
  /** The highest revision in a response. Earlier holders saved before the role was acquired. */
  #seenRevision: number;
  /** The state of the latest call. Calls are numbered from 1. */
  #latest: { readonly sequence: number; readonly bytes: Buffer } = { sequence: 0, bytes: Buffer.alloc(0) };
  #savedSequence = 0;

  constructor(space: Space, key: string, fence: Fence) {
    this.#space = space;
    this.#key = key;
    this.#fence = fence;
    this.#seenRevision = fence.token;
  }

  /** Resolves when `state`, or that of a later call, is stored. */
  async save(state: Bytes, given?: Limits): Promise<void> {
    const limits = parseCallOptions(given);
    const bytes = toBuffer(copyBytes(state), 'state');
    if (bytes.length > stateBytesMax)
      throw new RangeError(`the state is ${bytes.length} bytes; the limit is ${stateBytesMax}`);
    const { clock } = this.#space;
    const startedMs = clock.nowMs();
    const sequence = this.#latest.sequence + 1;
    this.#latest = { sequence, bytes };
    await this.#writeLatest(limits);
    // A conflict means that another attempt of this role was applied, and each applies only once.
    while (this.#savedSequence < sequence) {
      const timeoutMs = limits.timeoutMs && Math.max(startedMs + limits.timeoutMs - clock.nowMs(), 1);
      await this.#writeLatest({ ...limits, timeoutMs });
    }
  }

  async #writeLatest(limits: Limits): Promise<void> {
    const { key, token } = this.#fence;
    const { sequence, bytes } = this.#latest;
    const { succeeded, header, responses } = await this.#space.kv.txn(
      {
        compare: [this.#fence.isActive(), compare.modRevision(this.#key, '<', this.#seenRevision + 1)],
        success: [op.put(this.#key, bytes)],
        failure: [op.get(key, { keysOnly: true })],
      },
      { ...limits, retry: 'always' },
    );
    this.#seenRevision = Math.max(this.#seenRevision, header.revision);
    if (succeeded) this.#savedSequence = Math.max(this.#savedSequence, sequence);
    else if (responses[0]?.responseRange?.kvs[0]?.createRevision !== token) throw new RoleLostError();
  }
}
