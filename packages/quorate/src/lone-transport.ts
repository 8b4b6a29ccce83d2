/**
 * The peer transport of a standalone member. It does not listen, and never reaches members that are
 * added to its cluster.
 */
import type { PeerTransport } from '@quorate/server';

export function loneTransport(): PeerTransport {
  const alone = (): Promise<never> => Promise.reject(new Error('this member was opened without a cluster'));
  return {
    start: () => Promise.resolve(),
    fetchInfo: alone,
    fetchState: alone,
    setPeers: () => {},
    send: () => {},
    takesRequests: () => false,
    sendSnapshot: alone,
    askLease: alone,
    askPromote: alone,
    askHash: alone,
    connectedSinceMs: () => undefined,
    versionOf: () => undefined,
    programOf: () => undefined,
    stop: () => Promise.resolve(),
  };
}
