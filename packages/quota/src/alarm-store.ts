/**
 * Stores the active NOSPACE and CORRUPT alarms as a set of (type, member) pairs. This is replicated
 * state: only log entries change it, in the same backend batch as their other effects.
 *
 * As in etcd, a row of the alarm bucket has the encoded etcdserverpb.AlarmMember as its key and an
 * empty value.
 */
import { type Backend, buckets } from '@quorate/backend';
import {
  formatId,
  keyFromBytes,
  keyToBytes,
  type Logger,
  type MemberId,
  type Meter,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { AlarmMember, AlarmType } from '@quorate/proto';

const noValue = Buffer.alloc(0);

/** The set of active alarms. */
export class AlarmStore {
  readonly #backend: Backend;
  readonly #logger: Logger;
  /** Maps each active alarm type to the nonempty set of members that raised it. */
  readonly #members = new Map<number, Set<MemberId>>();

  readonly #meter: Meter;

  private constructor(backend: Backend, logger: Logger, meter: Meter) {
    this.#backend = backend;
    this.#logger = logger;
    this.#meter = meter;
  }

  /** Loads the alarms from `backend`. Throws DecodeError for an invalid row. */
  static open(backend: Backend, logger: Logger = silentLogger, meter: Meter = silentMeter): AlarmStore {
    const store = new AlarmStore(backend, logger, meter);
    for (const row of backend.range(buckets.alarm, { from: '' })) {
      const { memberID, alarm } = AlarmMember.decode(keyToBytes(row.key));
      store.#add(memberID, alarm);
    }
    return store;
  }

  /** Whether any member raised an alarm of this type. */
  any(type: number): boolean {
    return this.#members.has(type);
  }

  /** Returns whether the given member raised an alarm of this type. */
  has(memberId: MemberId, type: number): boolean {
    return this.#members.get(type)?.has(memberId) === true;
  }

  /**
   * Returns the alarms of one type, or all alarms for NONE, sorted by type and member. The caller
   * owns the result.
   */
  list(type: number = AlarmType.NONE): AlarmMember[] {
    const types = type === AlarmType.NONE ? [...this.#members.keys()].sort((a, b) => a - b) : [type];
    return types.flatMap((alarm) => {
      const members = [...(this.#members.get(alarm) ?? [])].sort((a, b) => (a < b ? -1 : 1));
      return members.map((memberID) => AlarmMember.create({ memberID, alarm }));
    });
  }

  /** Clears the alarm gauges before this store is replaced. */
  close(): void {
    for (const { memberID, alarm } of this.list()) this.#setGauge(memberID, alarm, 0);
  }

  /** Raises an alarm and returns it, even if it was already active. Returns undefined for NONE. */
  activate(memberId: MemberId, type: number): AlarmMember | undefined {
    if (type === AlarmType.NONE) return undefined;
    const alarm = AlarmMember.create({ memberID: memberId, alarm: type });
    if (this.#add(memberId, type)) {
      this.#backend.put(buckets.alarm, keyOf(alarm), noValue);
      this.#logger.error('alarm raised', { memberId: formatId(memberId), alarm: alarmName(type) });
    }
    return alarm;
  }

  /**
   * Disarms an alarm and returns it, or undefined if it was not active. Type NONE and member 0 are
   * not wildcards.
   */
  deactivate(memberId: MemberId, type: number): AlarmMember | undefined {
    const members = this.#members.get(type);
    if (members?.delete(memberId) !== true) return undefined;
    this.#setGauge(memberId, type, 0);
    if (members.size === 0) this.#members.delete(type);
    const alarm = AlarmMember.create({ memberID: memberId, alarm: type });
    this.#backend.remove(buckets.alarm, keyOf(alarm));
    this.#logger.info('alarm disarmed', { memberId: formatId(memberId), alarm: alarmName(type) });
    return alarm;
  }

  /** Adds an alarm to the set and returns whether it is new. */
  #add(memberId: MemberId, type: number): boolean {
    const members = this.#members.get(type);
    if (members === undefined) this.#members.set(type, new Set([memberId]));
    else if (members.has(memberId)) return false;
    else members.add(memberId);
    this.#setGauge(memberId, type, 1);
    return true;
  }

  #setGauge(memberId: MemberId, type: number, value: number): void {
    const labels = { server_id: formatId(memberId), alarm_type: alarmName(type) };
    const help = 'Whether a member has raised an alarm: 1 if active, 0 once disarmed.';
    this.#meter.gauge({ name: 'etcd_debugging_server_alarms', help, labels }).set(value);
  }
}

function keyOf(alarm: AlarmMember): string {
  return keyFromBytes(AlarmMember.encode(alarm));
}

function alarmName(type: number): string {
  return Object.entries(AlarmType).find(([, value]) => value === type)?.[0] ?? String(type);
}
