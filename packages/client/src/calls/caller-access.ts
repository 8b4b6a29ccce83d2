/**
 * Gives the simulator the `Caller` of a client or an embedded member. A member of their class would
 * appear in the published declarations.
 */
import type { Caller } from './caller.ts';

/** `KeyServices` sets `callerOf` when it is loaded. */
export const callerAccess = {} as { callerOf: (services: object) => Caller };
