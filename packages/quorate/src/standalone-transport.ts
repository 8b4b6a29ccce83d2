/** The peer transport of a member that is opened without `cluster`. */
import type { PeerTransport } from '@quorate/server';

/** Returns a transport that does not listen, and reaches no peer. */
export function standaloneTransport(): PeerTransport {
  const unavailable = (): Promise<never> => Promise.reject(new Error('this member was opened without a cluster'));
  return {
    start: () => Promise.resolve(),
    fetchInfo: unavailable,
    fetchState: unavailable,
    setPeers: () => {},
    send: () => {},
    takesRequests: () => false,
    sendSnapshot: unavailable,
    forwardLease: unavailable,
    forwardPromote: unavailable,
    fetchWallMs: unavailable,
    fetchHash: unavailable,
    erase: unavailable,
    connectedSinceMs: () => undefined,
    versionOf: () => undefined,
    programOf: () => undefined,
    stop: () => Promise.resolve(),
  };
}
