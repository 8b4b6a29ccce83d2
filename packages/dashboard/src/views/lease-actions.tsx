/** The actions that revoke a lease, or break only one of its locks. */
import { call } from '../api/gateway.ts';
import { idText } from '../api/messages.ts';
import type { Action } from '../components/action.tsx';
import { Key } from '../components/text.tsx';
import type { Lease } from '../keys/leases.ts';
import { deleteKey, type Version } from '../keys/version.ts';
import { counted } from '../text/format.ts';
import { commandLine } from '../text/shell.ts';

const listedMax = 10;

export function revocation({ id, keys }: Lease): Action {
  return {
    title: `Revoke lease ${idText(id)}`,
    verb: 'Revoke lease',
    isDestructive: true,
    effect: () => (
      <>
        <p>
          {keys.length === 0
            ? 'No keys are attached to this lease.'
            : `This deletes ${counted(keys.length, 'key')}. The client that holds the lease loses all locks and leadership that depend on it, and may not notice immediately.`}
        </p>
        <ul>
          {keys.slice(0, listedMax).map((key) => (
            <li key={key}>
              <Key bytes={key} />
            </li>
          ))}
          {keys.length > listedMax && <li>and {counted(keys.length - listedMax, 'more key')}</li>}
        </ul>
      </>
    ),
    command: () => `kvctl lease revoke ${idText(id)}`,
    run: async () => {
      await call('lease/revoke', { ID: id });
      return `Revoked the lease and deleted ${counted(keys.length, 'key')}.`;
    },
  };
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
