/**
 * Test builders for entries, messages and nodes, and helpers that drive a node into a given state.
 */
import type { Random } from '@quorate/base';
import type { Entry, Message } from '@quorate/proto';
import type { RaftConfig } from '../config.ts';
import { RawNode } from '../raw-node.ts';
import type { Ready } from '../ready.ts';
import { emptyConfState, MemoryStorage } from '../storage.ts';
import { EntryType, MessageType, newMessage } from '../types.ts';
import { textCodec } from './conf-change-text.ts';
import { hardStateIn } from './script-node.ts';

/** An entry of `term` at `index`. */
export function entry(term: number, index: number, data = ''): Entry {
  return { term, index, type: EntryType.ENTRY_NORMAL, data: Buffer.from(data) };
}

/** Builds consecutive entries with the given terms, starting at index `first`. */
export function entriesOf(first: number, terms: readonly number[]): Entry[] {
  return terms.map((term, i) => entry(term, first + i));
}

/** A message with some fields set. */
export function message(type: number, to: bigint, fields: Partial<Message>): Message {
  return { ...newMessage(type, to), ...fields };
}

/** A random source that always yields the shortest election timeout. */
export const earliest: Random = { below: () => 0 };

/** A storage that starts with a snapshot at (index, term) with these voters. */
export function storageWith(
  voters: readonly bigint[],
  start: { readonly index: number; readonly term: number } = { index: 10, term: 1 },
): MemoryStorage {
  const storage = new MemoryStorage();
  const confState = { ...emptyConfState(), voters: [...voters] };
  storage.applySnapshot({ data: Buffer.alloc(0), metadata: { confState, ...start } });
  storage.setHardState({ term: start.term, vote: 0n, commit: start.index });
  return storage;
}

/** Builds a node whose log starts at index 10, term 1. */
export function nodeWith(config: Partial<RaftConfig> & { readonly storage: MemoryStorage }): RawNode {
  return new RawNode({ id: 1n, random: earliest, confChangeCodec: textCodec, applied: 10, ...config });
}

/** Processes one synchronous Ready: saves it and advances, without applying entries. */
export function processReady(node: RawNode, storage: MemoryStorage): Ready {
  const ready = node.ready();
  if (ready.snapshot !== undefined) storage.applySnapshot(ready.snapshot);
  storage.append(ready.entries);
  if (ready.hardState !== undefined) storage.setHardState(ready.hardState);
  node.advance();
  return ready;
}

/** Processes Ready batches until none remain and returns the sent messages. */
export function settle(node: RawNode, storage: MemoryStorage): Message[] {
  const sent: Message[] = [];
  while (node.hasReady()) sent.push(...processReady(node, storage).messages);
  return sent;
}

/** Performs the write in an asynchronous storage append message. */
export function save(append: Message, storage: MemoryStorage): void {
  if (append.snapshot !== undefined) storage.applySnapshot(append.snapshot);
  storage.append(append.entries);
  const hardState = hardStateIn(append);
  if (hardState !== undefined) storage.setHardState(hardState);
}

/**
 * Elects node 1 in synchronous mode with the votes of `voters`. Its first entry stays uncommitted.
 */
export function elect(node: RawNode, storage: MemoryStorage, voters: readonly bigint[]): void {
  node.campaign();
  settle(node, storage);
  for (const from of voters) {
    const granted = message(MessageType.MSG_PRE_VOTE_RESP, node.id, { from, term: node.term + 1 });
    node.step(granted);
  }
  settle(node, storage);
  for (const from of voters) node.step(message(MessageType.MSG_VOTE_RESP, node.id, { from, term: node.term }));
  settle(node, storage);
}

/** Steps an append response from `from` that acknowledges entries up to `index`. */
export function acknowledge(node: RawNode, from: bigint, index: number): void {
  node.step(message(MessageType.MSG_APP_RESP, node.id, { from, term: node.term, index }));
}
