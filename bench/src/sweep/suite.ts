/** What a suite of the sweep consists of. Each row is written once, against an interface that all of its stores implement. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

export const ownSetups = ['owner', 'thread', 'second', 'unshared', 'cluster', 'kvd'] as const;
export const peerSetups = ['sqlite', 'tuned-sqlite', 'lmdb', 'redis', 'synced-redis', 'etcd'] as const;
export type Setup = (typeof ownSetups | typeof peerSetups)[number];

/** One store under test, in its own process. */
export interface SideOptions {
  readonly suite: string;
  readonly setup: Setup;
  /** The built checkout that provides quorate. */
  readonly checkout: string;
  /** An empty directory for all files of this side. */
  readonly directory: string;
  /** The first of {@link portsPerSide} loopback ports. */
  readonly port: number;
  readonly keyCount: number;
  readonly valueBytes: number;
}

export const portsPerSide = 4;

export interface Suite<Store = unknown> {
  readonly name: string;
  /** The setup that all ratios refer to. */
  readonly peer: Setup;
  readonly defaultSetups: readonly Setup[];
  /** The setups that run only if `--setups` names them. */
  readonly optionalSetups: readonly Setup[];
  /** Opens and fills a store. It is never closed: its process and that process's children are killed. */
  open(options: SideOptions): Promise<Store>;
  /** They run in this order on the same store. */
  readonly rows: readonly Row<Store>[];
}

export type Row<Store = unknown> = RepeatedRow<Store> | SingleRow<Store>;

/** A call that closed-loop callers repeat for the length of a turn. */
export interface RepeatedRow<Store> {
  readonly name: string;
  /** Default: 1. */
  readonly callers?: number;
  /** The callers of the first half of the warm-up. One caller of a short call is too slow to make V8 optimize it. */
  readonly warmUpCallers?: number;
  /** Runs once, before the warm-up. */
  setUp?(store: Store): unknown;
  call(store: Store): unknown;
  /** Checks the result of a call that is too short to be wrapped in another async function. */
  check?(result: unknown): void;
}

/** A long operation that runs once per turn. */
export interface SingleRow<Store> {
  readonly name: string;
  prepare(store: Store): Operation | Promise<Operation>;
}

/** Only `run` is timed. */
export interface Operation {
  run(): unknown;
  cleanUp?(): unknown;
}

/** Skips a row for a store that has no such call. */
export class UnsupportedError extends Error {}

/** Returns the row with one caller and with `callers`. */
export function withCallers<Store>(callers: number, row: RepeatedRow<Store>): RepeatedRow<Store>[] {
  return [
    { ...row, warmUpCallers: callers },
    { ...row, name: `${row.name}, ${callers} callers`, callers },
  ];
}

/** Imports a module of a checkout's package, such as `quorate` or `parts/queue`. */
export function importFrom<Module>(checkout: string, name: string): Promise<Module> {
  return import(pathToFileURL(join(checkout, 'dist', `${name}.js`)).href);
}

/** Throws if a store has done less work than the row asks for. */
export function checkCount(actual: number, expected: number): void {
  if (actual !== expected) throw new Error(`expected ${expected} items, but got ${actual}`);
}

export async function countItems(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of items) count++;
  return count;
}
