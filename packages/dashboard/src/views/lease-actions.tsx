/** The actions that revoke a lease, or break only one of its locks. */
import type { VNode } from 'preact';
import { call } from '../api/gateway.ts';
import { idText } from '../api/messages.ts';
import type { Action } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { readLease } from '../keys/leases.ts';
import { deleteKey, type Version } from '../keys/version.ts';
import { count } from '../text/format.ts';
import { commandLine } from '../text/shell.ts';
import { LeaseKeys } from './lease-keys.tsx';

export function revocation(id: string): Action {
  return {
    title: `Revoke lease ${idText(id)}`,
    verb: 'Revoke lease',
    isDestructive: true,
    effect: () => <RevocationEffect id={id} />,
    command: () => `kvctl lease revoke ${idText(id)}`,
    run: async () => {
      await call('lease/revoke', { ID: id });
      // The response does not say how many keys were attached by then.
      return 'Revoked the lease and deleted its keys.';
    },
  };
}

function RevocationEffect({ id }: { readonly id: string }): VNode {
  const request = useLiveRequest(async (signal) => ({ lease: await readLease(id, signal) }), [id]);
  return (
    <Loaded of={request}>
      {({ lease }) => {
        if (lease === undefined) return <p>The lease has expired or was revoked.</p>;
        const { keys } = lease;
        if (keys === undefined) return <p>This deletes all keys of the lease, including some that you cannot read.</p>;
        if (keys.length === 0) return <p>No keys are attached to this lease.</p>;
        return (
          <>
            <p>
              This deletes all keys of the lease, currently {count(keys.length)}. The client that holds the lease loses
              all locks and leadership that depend on it, and may not notice immediately.
            </p>
            {keys.length > 1 && (
              <p>
                The keys may be unrelated: those that a client writes with a <code>ttl</code> share a lease if they
                expire at about the same time. To remove only one, delete that key instead.
              </p>
            )}
            <LeaseKeys keys={keys} first={10} isPlain />
          </>
        );
      }}
    </Loaded>
  );
}

/** Removes one holder or waiter, and leaves the other locks on its lease alone. */
export function eviction({ key, revision }: Version): Action {
  return {
    title: 'Delete key',
    verb: 'Delete key',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes only <Key bytes={key} />, and the lease keeps its other locks. A <code>withLock</code> call that
        holds the lock is aborted within a third of its TTL, and one that waits goes to the back of the queue. Other
        holders, such as a <code>Mutex</code>, are not notified.
      </p>
    ),
    command: () => commandLine('kvctl del', key),
    run: async () => {
      await deleteKey(key, revision);
      return '1 key deleted.';
    },
  };
}
