/**
 * Saves the state that an active member passes to its successor. Without exactly-once writes, as on
 * etcd, an attempt can arrive after its retry and after later saves. Each attempt therefore applies
 * only if the state has not changed since the last response.
 */
import { type Bytes, compare, type Limits, op, type Space } from '@quorate/client';
import { copyBytes, parseCallOptions, toBuffer } from '@quorate/client/internal';
import type { Compare, KeyValue, RequestOp } from '@quorate/proto';
import type { GroupKeys } from './keys.ts';
import { readWriter, type WriterRecord } from './records.ts';
import { fieldsOf } from './settings.ts';

/** An operation was not performed because the member no longer holds the role. */
export class RoleLostError extends Error {
  constructor() {
    super('this member is no longer active');
    this.name = 'RoleLostError';
  }
}

/** The state of a slot when its role was acquired. */
export interface SavedState {
  /** Undefined if there is no state. It was a file that is now deleted if `writer` is set. */
  readonly bytes: Buffer | undefined;
  /** The revision of the save or deletion; 0 if there was none. */
  readonly revision: number;
  /** Undefined unless the state was saved as a file, by a version that records its writer. */
  readonly writer: WriterRecord | undefined;
}

/** The contents of a state file, or undefined if it was deleted, and its modification time. */
export interface FileVersion {
  readonly bytes: Buffer | undefined;
  readonly modifiedMs: number;
}

/** The key of a role, its create revision, and the comparison that holds while it is active. */
interface Fence {
  readonly slot: number;
  readonly key: string;
  readonly token: number;
  isActive(): Compare;
}

const stateBytesMax = 1024 * 1024;

/** Combines a slot's keys. The writer's record counts only if nothing has changed the state since. */
export function savedStateOf(state: KeyValue | undefined, writer: KeyValue | undefined): SavedState {
  const revision = state?.modRevision ?? 0;
  if (writer !== undefined && writer.modRevision > revision && fieldsOf(writer.value)['isDeleted'] === true)
    return { bytes: undefined, revision: writer.modRevision, writer: readWriter(writer.value) };
  const isOwn = writer?.modRevision === revision;
  return { bytes: state?.value, revision, writer: isOwn ? readWriter(writer.value) : undefined };
}

export class StateWriter {
  readonly #space: Space;
  readonly #key: string;
  readonly #writerKey: string;
  readonly #fence: Fence;
  /** The highest revision in a response. Earlier holders saved before the role was acquired. */
  #seenRevision: number;
  /** The writes of the latest call. Calls are numbered from 1. */
  #latest: { readonly sequence: number; readonly writes: RequestOp[] } = { sequence: 0, writes: [] };
  #savedSequence = 0;

  constructor(space: Space, keys: GroupKeys, fence: Fence) {
    this.#space = space;
    this.#key = keys.state(fence.slot);
    this.#writerKey = keys.writer(fence.slot);
    this.#fence = fence;
    this.#seenRevision = fence.token;
  }

  /** Resolves when `state`, or that of a later call, is stored. */
  async save(state: Bytes, given?: Limits): Promise<void> {
    const limits = parseCallOptions(given);
    const bytes = toBuffer(copyBytes(state), 'state');
    if (bytes.length > stateBytesMax)
      throw new RangeError(`the state is ${bytes.length} bytes; the limit is ${stateBytesMax}`);
    await this.#write([op.put(this.#key, bytes)], limits);
  }

  /**
   * Saves a file like {@link save}, and records this role as its writer. A deletion changes only
   * that record, and leaves the last contents in the store.
   */
  saveFile({ bytes, modifiedMs }: FileVersion, limits: Limits): Promise<void> {
    const writer = JSON.stringify({ token: this.#fence.token, modifiedMs, isDeleted: bytes === undefined });
    const contents = bytes === undefined ? [] : [op.put(this.#key, bytes)];
    return this.#write([...contents, op.put(this.#writerKey, writer)], limits);
  }

  async #write(writes: RequestOp[], limits: Limits): Promise<void> {
    const { clock } = this.#space;
    const startedMs = clock.nowMs();
    const sequence = this.#latest.sequence + 1;
    this.#latest = { sequence, writes };
    await this.#writeLatest(limits);
    // A conflict means that another attempt of this role was applied, and each applies only once.
    while (this.#savedSequence < sequence) {
      const timeoutMs = limits.timeoutMs && Math.max(startedMs + limits.timeoutMs - clock.nowMs(), 1);
      await this.#writeLatest({ ...limits, timeoutMs });
    }
  }

  async #writeLatest(limits: Limits): Promise<void> {
    const { key, token } = this.#fence;
    const { sequence, writes } = this.#latest;
    const { succeeded, header, responses } = await this.#space.kv.txn(
      {
        compare: [
          this.#fence.isActive(),
          compare.modRevision(this.#key, '<', this.#seenRevision + 1),
          // A deletion changes only the writer's record.
          compare.modRevision(this.#writerKey, '<', this.#seenRevision + 1),
        ],
        success: writes,
        failure: [op.get(key, { keysOnly: true })],
      },
      { ...limits, retry: 'always' },
    );
    this.#seenRevision = Math.max(this.#seenRevision, header.revision);
    if (succeeded) this.#savedSequence = Math.max(this.#savedSequence, sequence);
    else if (responses[0]?.responseRange?.kvs[0]?.createRevision !== token) throw new RoleLostError();
  }
}
