/** The action that revokes a lease. */
import { call } from '../api/gateway.ts';
import { idText } from '../api/messages.ts';
import type { Action } from '../components/action.tsx';
import { Key } from '../components/text.tsx';
import type { Lease } from '../keys/leases.ts';
import { counted } from '../text/format.ts';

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
            : `This deletes ${counted(keys.length, 'key')}. The client that holds the lease loses any locks and leadership that depend on it, and may not notice immediately.`}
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
