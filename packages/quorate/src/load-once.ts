/** Wraps the dynamic imports of `open`. See docs/internals/loading.md. */
import { StartError } from '@quorate/server';

/**
 * Returns a function that calls `load` until it has succeeded, because a later import could find
 * that the package was replaced on disk. That function rejects with StartError.
 */
export function loadOnce<Module extends object>(load: () => Promise<Module>): () => Promise<Module> {
  let loaded: Module | undefined;
  return async () => {
    loaded ??= await load()
      .then(withExports)
      .catch((cause: unknown) => {
        const message =
          `cannot load a module of quorate: ${cause instanceof Error ? cause.message : cause}; ` +
          'if the package was replaced while this process was running, restart the process';
        throw Object.assign(new StartError(message), { cause });
      });
    return loaded;
  };
}

/** Node.js reads modules through `fs`, so a mock can replace their source. */
function withExports<Module extends object>(module: Module): Module {
  if (Object.keys(module).length === 0) throw new Error('it is empty, probably because fs was mocked');
  return module;
}
