/** Decides whether to offer the raw writes of a key or a prefix, and leads to a recipe's own page instead. */
import type { VNode } from 'preact';
import { useRequest, useSession } from '../components/hooks.ts';
import { type Owner, ownerReasons, type Target } from '../keys/owners.ts';
import { readOwner } from '../keys/version.ts';
import { collectionUrl } from './collection-url.ts';
import { mayWrite } from './permissions.ts';
import { queueUrl } from './queue-url.ts';

export interface WriteAccess {
  /** True if the user's roles allow writing at least one of the keys. */
  readonly isPermitted: boolean;
  readonly owner: Owner | undefined;
  /** True if it is permitted, and no recipe owns the keys. */
  readonly isOffered: boolean;
}

/** Offers nothing while it loads. After a failed check it offers the writes, because each is checked again. */
export function useWriteAccess(target: Target): WriteAccess {
  const { user } = useSession();
  const { value: [isPermitted, owner] = [false, undefined] } = useRequest(
    () =>
      Promise.all([
        user === undefined || mayWrite(user, target).catch(() => true),
        readOwner(target).catch(() => undefined),
      ]),
    [user, target.path, target.isPrefix],
  );
  return { isPermitted, owner, isOffered: isPermitted && owner === undefined };
}

export function OwnerNote({ owner, lead }: Pick<WriteAccess, 'owner'> & { readonly lead: string }): VNode | null {
  if (owner === undefined) return null;
  return (
    <p class="hint">
      {lead}, because {ownerReasons[owner.recipe]}.{' '}
      {owner.recipe === 'collection' && <a href={collectionUrl(owner.root)}>Open the collection</a>}
      {owner.recipe === 'queue' && <a href={queueUrl(owner.queue)}>Open the queue</a>}
    </p>
  );
}
