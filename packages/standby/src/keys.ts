/** The key layout of a standby group. One permission on `standby/GROUP/` covers all of its keys. */
import { valueText } from './value-text.ts';

export const groupsPrefix = 'standby/';

/** Returns the group that a key belongs to, or undefined. */
export function groupIn(key: string): string | undefined {
  return /^standby\/([^/]+)\//.exec(key)?.[1];
}

export class GroupKeys {
  readonly group: string;
  readonly prefix: string;
  /**
   * End of the range that members watch. Saved state sorts after it, because it may be large and
   * only the active member needs it.
   */
  readonly end: string;
  readonly settings: string;
  /** Prefix of the role keys. */
  readonly roles: string;

  /** Throws TypeError for an invalid name. */
  constructor(group: string) {
    checkName('the name of a standby group', group);
    this.group = group;
    this.prefix = `${groupsPrefix}${group}/`;
    this.end = `${this.prefix}state/`;
    this.settings = `${this.prefix}settings`;
    this.roles = `${this.prefix}active/`;
  }

  /** Attached to the member's lease, so it exists while the member is present. */
  member(name: string): string {
    return `${this.prefix}members/${name}`;
  }

  /** Exists while the member's writes succeed. */
  writes(name: string): string {
    return `${this.prefix}can-write/${name}`;
  }

  /** The member's last record, which outlives its lease. */
  known(name: string): string {
    return `${this.prefix}known/${name}`;
  }

  /** Represents a role. The member whose lease it is attached to is active. */
  active(slot: number): string {
    return `${this.roles}${slot}`;
  }

  /** Records the last holder of a role, how it was released, and its intended successor. */
  last(slot: number): string {
    return `${this.prefix}last/${slot}`;
  }

  /** An operator's switchover request. */
  order(slot: number): string {
    return `${this.prefix}orders/${slot}`;
  }

  /** Exists while `group` is configured to be colocated with this group. */
  follower(group: string): string {
    return `${this.prefix}followers/${group}`;
  }

  /** The saved state of a role's program. */
  state(slot: number): string {
    return `${this.end}${slot}`;
  }

  /** Records which role last saved or deleted a state file. It also sorts after {@link end}. */
  writer(slot: number): string {
    return `${this.prefix}writer/${slot}`;
  }
}

/** Throws TypeError unless `name` is a valid key segment. */
export function checkName(what: string, name: unknown): void {
  if (typeof name !== 'string' || name === '' || name.includes('/'))
    throw new TypeError(`${what} must be a non-empty string without a slash, not ${valueText(name)}`);
}
