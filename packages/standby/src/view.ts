/**
 * A standby group as one observer sees it: built from keys and events, with when things were seen
 * to happen. Pure: time is an argument.
 */
import type { KeyValue } from '@quorate/proto';
import type { GroupKeys } from './keys.ts';
import type { Neighbours } from './placement.ts';
import {
  type ActiveRecord,
  type KnownRecord,
  type LastRecord,
  type MemberRecord,
  type OrderRecord,
  readActive,
  readKnown,
  readLast,
  readMember,
  readOrder,
} from './records.ts';
import { SeenLease } from './seen-lease.ts';
import { readSettings, type StandbySettings, standbyDefaults } from './settings.ts';

/** A member that is there. */
export interface PresentMember extends MemberRecord {
  readonly name: string;
  readonly lease: bigint;
  /** When it came, in the order of all that happened. */
  readonly createRevision: number;
  readonly modRevision: number;
  /** Since when it was seen to be available without a break, in milliseconds of the clock. */
  readonly sinceMs: number;
}

interface Holder extends ActiveRecord {
  readonly token: number;
  readonly lease: bigint;
  readonly seen: SeenLease;
}

/** One role of the group. */
export interface SlotView {
  /** Undefined while the role is free. */
  holder: Holder | undefined;
  /** Since when it was seen to have no holder, if it has none; or that its last one has ended. */
  freeSinceMs: number;
  /** For how long after that its last holder may be active; undefined: none was seen. */
  graceMs: number | undefined;
  /** The revision at which it was last taken, changed or given up. */
  changedAt: number;
  last: LastRecord | undefined;
  lastRevision: number;
  order: OrderRecord | undefined;
}

export class GroupView {
  /** Undefined before anything was read, and while what is stored was never right. */
  settings: StandbySettings | undefined;
  /** The error in the stored settings; the previous ones apply meanwhile. */
  settingsProblem: Error | undefined;
  settingsRevision = 0;
  settingsSinceMs = 0;
  readonly members: Map<string, PresentMember> = new Map();
  /** Members that were there at any time, by name. */
  readonly known: Map<string, KnownRecord> = new Map();
  /** Names of members that can write. */
  readonly writers: Set<string> = new Set();
  /** Groups that are to run beside this one. */
  readonly followers: Set<string> = new Set();
  /** Where other groups are active; undefined: to be left out of account. */
  neighbours: Neighbours | undefined;
  neighboursSinceMs = 0;
  readonly #keys: GroupKeys;
  readonly #slots = new Map<number, SlotView>();
  #begunMs: number | undefined;

  constructor(keys: GroupKeys) {
    this.#keys = keys;
  }

  slot(slot: number): Readonly<SlotView> {
    return this.#slotOf(slot);
  }

  /** Of all members that are there or were, in order. */
  get names(): string[] {
    return [...new Set([...this.known.keys(), ...this.members.keys()])].sort();
  }

  /** Whether there is or was a member of this name. */
  has(name: string): boolean {
    return this.known.has(name) || this.members.has(name);
  }

  /**
   * From when on the member `name` may take a role that has no holder. One that was not given up
   * may have been taken from a holder that is still active, until that one says that it is not.
   */
  freeFromMs(slot: number, name: string): number {
    const { last, freeSinceMs, graceMs } = this.slot(slot);
    if (isGivenUp(last)) return freeSinceMs;
    // A machine that starts again knows that it is not active.
    const unseenMs = last?.name === name ? 0 : this.#delayMs;
    return freeSinceMs + (graceMs ?? unseenMs);
  }

  /** Numbers of the roles that are held. */
  get held(): number[] {
    return [...this.#slots].filter(([, { holder }]) => holder !== undefined).map(([slot]) => slot);
  }

  /** The role a member holds; undefined when it holds none. */
  slotHeldBy(name: string): number | undefined {
    return this.held.find((slot) => this.slot(slot).holder?.name === name);
  }

  /** What was not put by now is not there. Does nothing after the first time. */
  begin(nowMs: number): void {
    if (this.#begunMs !== undefined) return;
    this.#begunMs = nowMs;
    this.#readSettings(undefined, 0, nowMs);
  }

  put(kv: KeyValue, nowMs: number): void {
    this.begin(nowMs);
    const key = kv.key.toString();
    const { kind, name } = this.#partsOf(key);
    const slot = slotNumber(name);
    if (kind === 'settings') this.#readSettings(kv.value, kv.modRevision, nowMs);
    else if (kind === 'members') this.#putMember(name, kv, nowMs);
    else if (kind === 'known') this.known.set(name, readKnown(kv.value));
    else if (kind === 'can-write') this.writers.add(name);
    else if (kind === 'followers') this.followers.add(name);
    else if (slot === undefined) return;
    else if (kind === 'active') this.#hold(slot, kv);
    else if (kind === 'last') this.#follow(slot, kv, nowMs);
    else if (kind === 'orders') this.#change(slot, { order: readOrder(kv.value) });
  }

  delete(key: string, revision: number, nowMs: number): void {
    const { kind, name } = this.#partsOf(key);
    const slot = slotNumber(name);
    if (kind === 'settings') this.#readSettings(undefined, 0, nowMs);
    else if (kind === 'members') this.members.delete(name);
    else if (kind === 'known') this.known.delete(name);
    else if (kind === 'can-write') this.writers.delete(name);
    else if (kind === 'followers') this.followers.delete(name);
    else if (slot === undefined) return;
    else if (kind === 'active') this.#free(slot, revision, nowMs);
    else if (kind === 'last') this.#change(slot, { last: undefined, lastRevision: 0 });
    else if (kind === 'orders') this.#change(slot, { order: undefined });
  }

  #putMember(name: string, { value, lease, createRevision, modRevision }: KeyValue, nowMs: number): void {
    const record = readMember(value);
    const before = this.members.get(name);
    const isAnother = before?.createRevision !== createRevision;
    const isWellAgain = before?.failing !== undefined && record.failing === undefined;
    const sinceMs = isAnother || isWellAgain ? nowMs : before.sinceMs;
    this.members.set(name, { ...record, name, lease, createRevision, modRevision, sinceMs });
  }

  #hold(slot: number, { value, lease, createRevision, modRevision }: KeyValue): void {
    const before = this.#slotOf(slot).holder;
    const seen = new SeenLease(before?.lease === lease ? before.seen.ttlMs : this.#delayMs);
    const holder = { ...readActive(value), lease, token: createRevision, seen };
    this.#change(slot, { holder, changedAt: modRevision });
  }

  #free(slot: number, revision: number, nowMs: number): void {
    const graceMs = this.#slotOf(slot).holder?.seen.graceMs(nowMs) ?? this.#delayMs;
    this.#change(slot, { holder: undefined, freeSinceMs: nowMs, graceMs, changedAt: revision });
  }

  /** Its last holder may say that it has ended after its key was taken away. */
  #follow(slot: number, { value, modRevision }: KeyValue, nowMs: number): void {
    const last = readLast(value);
    const isNews = isGivenUp(last) && !isGivenUp(this.#slotOf(slot).last);
    this.#change(slot, { last, lastRevision: modRevision, ...(isNews ? { freeSinceMs: nowMs } : {}) });
  }

  #readSettings(stored: Buffer | undefined, revision: number, nowMs: number): void {
    this.settingsRevision = revision;
    this.settingsSinceMs = nowMs;
    try {
      this.settings = readSettings(stored);
      this.settingsProblem = undefined;
    } catch (error) {
      const text = `the settings of the group ${this.#keys.group} are wrong: ${String(error)}`;
      this.settingsProblem = new Error(text, { cause: error });
    }
  }

  /** For how long a member may be active after it was last heard of. */
  get #delayMs(): number {
    return (this.settings ?? standbyDefaults).failoverDelay * 1_000;
  }

  #change(slot: number, changes: Partial<SlotView>): void {
    Object.assign(this.#slotOf(slot), changes);
  }

  #slotOf(slot: number): SlotView {
    const found = this.#slots.get(slot);
    if (found !== undefined) return found;
    const made: SlotView = {
      holder: undefined,
      freeSinceMs: this.#begunMs ?? 0,
      graceMs: undefined,
      changedAt: 0,
      last: undefined,
      lastRevision: 0,
      order: undefined,
    };
    this.#slots.set(slot, made);
    return made;
  }

  /** `members/NAME` is of the kind `members`. */
  #partsOf(key: string): { readonly kind: string; readonly name: string } {
    const own = key.slice(this.#keys.prefix.length);
    const slash = own.indexOf('/');
    return slash < 0 ? { kind: own, name: '' } : { kind: own.slice(0, slash), name: own.slice(slash + 1) };
  }
}

/** Whether the last holder's program has surely ended; nobody ever held a role without a record. */
function isGivenUp(last: LastRecord | undefined): boolean {
  return last === undefined || last.name === '' || last.token !== undefined;
}

function slotNumber(name: string): number | undefined {
  return /^\d{1,9}$/.test(name) ? Number(name) : undefined;
}
