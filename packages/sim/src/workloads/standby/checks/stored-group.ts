/**
 * The stored state of a standby group, decoded from the reference history independently of the
 * code under test.
 */
import type { KeyValue } from '@quorate/proto';
import type { StandbyMemberOptions } from '@quorate/standby';

/** The settings under their stored names. */
export type StoredSettings = Readonly<typeof defaults>;

export interface StoredMember {
  readonly name: string;
  readonly lease: bigint;
  readonly failing: string | undefined;
  readonly failures: number;
  readonly blocked?: string | undefined;
  readonly joinedMs: number;
  /** When it joined or its latest backoff ended. */
  readonly availableMs: number;
}

/** One acquisition of a role. */
export interface Term {
  readonly slot: number;
  readonly token: number;
  readonly name: string;
  readonly acquiredMs: number;
  /** The saved state when it was acquired. */
  readonly state: string | undefined;
  readonly isOrdered: boolean;
  lease: bigint;
  phase: string | undefined;
  /** When its key was last written. */
  writtenMs: number;
  /** When its key was deleted. */
  endedMs: number | undefined;
  /** When its holder recorded that the program has stopped. */
  releasedMs: number | undefined;
}

export interface StoredSlot {
  holder?: Term | undefined;
  /** The current or most recent term. */
  latest?: Term;
  last?:
    | { readonly name?: string; readonly token?: number; readonly to?: string; readonly ordered?: boolean }
    | undefined;
  order?: { readonly token: number; readonly to: string } | undefined;
  state?: string | undefined;
}

/** A put or delete of one of the group's keys, without the group's prefix. */
export interface GroupChange {
  readonly key: string;
  readonly record: Pick<KeyValue, 'value' | 'lease' | 'createRevision'> | undefined;
}

/** The longest failover delay that the operator sets, in seconds. */
export const failoverDelayMax = 4;

/** The defaults according to the manual. */
const defaults = {
  actives: 1,
  failoverDelay: 10,
  takeBack: false,
  takeBackDelay: 30,
  maintenance: false,
  realm: '',
  drained: [] as readonly string[],
  beside: [] as readonly string[],
  apart: [] as readonly string[],
  after: [] as readonly string[],
  fewest: [] as readonly string[],
};

export class StoredGroup {
  readonly name: string;
  /** The options with which each host joins. */
  readonly options: ReadonlyMap<string, StandbyMemberOptions>;
  settings: StoredSettings = defaults;
  settingsChangedMs = 0;
  /** The longest failover delay that has been stored, in seconds. */
  longestDelay = 0;
  delayShortenedMs: number = Number.NEGATIVE_INFINITY;
  readonly members: Map<string, StoredMember> = new Map();
  /** Whether each member that ever joined has left gracefully. */
  readonly hasLeft: Map<string, boolean> = new Map();
  /** The members whose last record says that they could not undo a step. */
  readonly lastBlocked: Set<string> = new Set();
  readonly writers: Set<string> = new Set();
  readonly slots: StoredSlot[] = [{}, {}];
  /** All terms by token. */
  readonly terms: Map<number, Term> = new Map();
  #snapshot: StoredGroup | undefined;

  constructor(name: string, options: readonly StandbyMemberOptions[]) {
    this.name = name;
    this.options = new Map(options.map((one) => [one.name, one]));
  }

  get holders(): Term[] {
    return this.slots.flatMap(({ holder }) => holder ?? []);
  }

  /** A copy of the state that decisions depend on. It is the same object until that state changes. */
  get snapshot(): StoredGroup {
    this.#snapshot ??= Object.assign(new StoredGroup(this.name, [...this.options.values()]), {
      settings: this.settings,
      members: new Map(this.members),
      writers: new Set(this.writers),
      slots: this.slots.map((slot) => ({ ...slot, holder: slot.holder && { ...slot.holder } })),
    });
    return this.#snapshot;
  }

  termOf(name: string): Term | undefined {
    return this.slots.find(({ holder }) => holder?.name === name)?.holder;
  }

  apply({ key, record }: GroupChange, nowMs: number): void {
    const [kind, name = ''] = key.split('/');
    const text = record?.value.toString();
    const fields = text?.startsWith('{') ? JSON.parse(text) : undefined;
    const slot = this.slots[Number(name)]!;
    if (kind !== 'state' && kind !== 'known') this.#snapshot = undefined;
    if (kind === 'known') this.lastBlocked[fields?.blocked === undefined ? 'delete' : 'add'](name);
    if (kind === 'settings') {
      const { failoverDelay } = this.settings;
      this.settings = { ...defaults, ...fields };
      if (this.settingsChangedMs > 0 && this.settings.failoverDelay < failoverDelay) this.delayShortenedMs = nowMs;
      this.settingsChangedMs = nowMs;
      this.longestDelay = Math.max(this.longestDelay, this.settings.failoverDelay);
    } else if (kind === 'members' && record !== undefined) {
      const before = this.members.get(name);
      const { failing, failures, blocked } = fields;
      const hasRecovered = before?.failing !== undefined && failing === undefined;
      const availableMs = before === undefined || hasRecovered ? nowMs : before.availableMs;
      const joinedMs = before?.joinedMs ?? nowMs;
      this.members.set(name, { name, lease: record.lease, failing, failures, blocked, joinedMs, availableMs });
    } else if (kind === 'members') this.members.delete(name);
    else if (kind === 'known' && record !== undefined) this.hasLeft.set(name, fields.ended);
    else if (kind === 'known') this.hasLeft.delete(name);
    else if (kind === 'can-write') this.writers[record === undefined ? 'delete' : 'add'](name);
    else if (kind === 'orders') slot.order = fields;
    else if (kind === 'state') slot.state = text;
    else if (kind === 'last') {
      slot.last = fields;
      const released = this.terms.get(fields?.token);
      if (released !== undefined) released.releasedMs ??= nowMs;
    } else if (kind === 'active') {
      if (record === undefined) {
        slot.holder!.endedMs = nowMs;
        slot.holder = undefined;
        return;
      }
      const written = { lease: record.lease, phase: fields.phase, writtenMs: nowMs };
      const origin = { slot: Number(name), token: record.createRevision, acquiredMs: nowMs, state: slot.state };
      const holder = { name: fields.name, isOrdered: fields.ordered, endedMs: undefined, releasedMs: undefined };
      slot.holder = Object.assign(slot.holder ?? { ...origin, ...holder }, written);
      slot.latest = slot.holder;
      this.terms.set(origin.token, slot.holder);
    }
  }
}
