/**
 * Gives the simulator and the locks access to the `Caller` of a client or an embedded member. A
 * member of their class would appear in the published declarations.
 */
import type { Caller } from './caller.ts';

/** Identifies the keys that a handle addresses, however many objects were created for its namespace. */
export interface Scope {
  readonly root: object;
  /** In hexadecimal. */
  readonly prefix: string;
}

/** `KeyServices` sets these when it is loaded. */
export const callerAccess = {} as {
  callerOf: (services: object) => Caller;
  /** Returns true for a handle from `open()`, or a namespace of one. */
  isEmbedded: (services: object) => boolean;
  /** Returns true while the handle's member runs in this process, so that a call crosses no socket. */
  isInProcess: (services: object) => boolean;
  scopeOf: (services: object) => Scope;
};
