/** Releases the resources of iterators that the application drops without closing them. */
import { system } from './system.ts';

export interface WeakReference<Target> {
  deref(): Target | undefined;
}

const droppedStreams = new FinalizationRegistry<AsyncGenerator<unknown, void, undefined>>((stream) => {
  // No reader is left to receive an error.
  stream.return().catch(() => undefined);
});

/** Returns a `WeakRef`, or a strong reference in a simulation. */
export function weakReference<Target extends object>(target: Target): WeakReference<Target> {
  return system().observesGc ? new WeakRef(target) : { deref: () => target };
}

/** Yields the items of `stream`, and closes it if the returned generator is garbage collected before its end. */
export async function* closeWhenDropped<Item>(
  stream: AsyncGenerator<Item, void, undefined>,
): AsyncGenerator<Item, void, undefined> {
  // Only this generator refers to the token, so they are collected together.
  const token = {};
  if (system().observesGc) droppedStreams.register(token, stream, token);
  try {
    yield* stream;
  } finally {
    droppedStreams.unregister(token);
  }
}
