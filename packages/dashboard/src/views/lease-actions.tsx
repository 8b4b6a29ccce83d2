/** The action that revokes a lease. */
import { call } from '../api/gateway.ts';
import { idText } from '../api/messages.ts';
import type { Lease } from '../keys/leases.ts';
import type { Action } from '../parts/action.tsx';
import { Key } from '../parts/text.tsx';
import { counted } from '../text/format.ts';

const listedMax = 10;

export function revocation({ id, keys }: Lease): Action {
  return {
    title: `End lease ${idText(id)}`,
    verb: 'End lease',
    isHarmful: true,
    effect: () => (
      <>
        <p>
          {keys.length === 0
            ? 'No key is bound to it.'
            : `This deletes ${counted(keys.length, 'key')}. The program that keeps the lease loses locks and leadership that depend on it, and may not notice at once.`}
        </p>
        <ul>
          {keys.slice(0, listedMax).map((key) => (
            <li key={key}>
              <Key bytes={key} />
            </li>
          ))}
          {keys.length > listedMax && <li>and {counted(keys.length - listedMax, 'key')} more</li>}
        </ul>
      </>
    ),
    command: () => `kvctl lease revoke ${idText(id)}`,
    run: async () => {
      await call('lease/revoke', { ID: id });
      return `The lease ended, with ${counted(keys.length, 'key')}.`;
    },
  };
}
