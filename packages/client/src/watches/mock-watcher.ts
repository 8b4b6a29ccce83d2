/** A factory for the watchers that applications write by hand in their tests. */
import type { AsyncReader } from '../common/mailbox.ts';
import type { Watcher, WatchUpdate } from './watch.ts';

/** The members of a hand-written {@link Watcher}. */
export interface MockWatcherMembers
  extends AsyncReader<WatchUpdate>,
    Pick<Watcher, 'created' | 'requestProgress' | 'cancel'> {}

/** Completes a hand-written {@link Watcher} for a test, by adding support for `await using`. */
export function mockWatcher(members: MockWatcherMembers): Watcher {
  return Object.assign(members, { [Symbol.asyncDispose]: async () => members.cancel() });
}
