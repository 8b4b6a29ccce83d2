/** Divides the package's modules into files, and names those. See docs/internals/loading.md. */
import { dirname, isAbsolute, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

const packages = join(dirname(dirname(fileURLToPath(import.meta.url))), 'packages');

/** A running process imports these chunks by name, even after the package was upgraded in place. */
const stableNames = new Map([
  [sourceOf('backend', 'lmdb/lmdb-backend.ts'), 'lmdb-backend'],
  [sourceOf('client', 'transport/http2-transport.ts'), 'http2-transport'],
  [sourceOf('quorate', 'node-cluster.ts'), 'cluster'],
  [sourceOf('quorate', 'node-sharing.ts'), 'sharing'],
  [sourceOf('rpc', 'client.ts'), 'rpc-client'],
  [sourceOf('rpc', 'gateway/index.ts'), 'gateway'],
  [sourceOf('runtime', 'serving/index.ts'), 'serving'],
]);

const client = [sourceOf('quorate', 'client.ts')];
const application = [sourceOf('quorate', 'index.ts')];
const member = [sourceOf('quorate', 'member-thread.ts')];
/** The entry points and dynamic imports that a thread loads together. */
const setups = [
  client,
  [...client, sourceOf('client', 'transport/http2-transport.ts')],
  application,
  [...member, sourceOf('quorate', 'node-sharing.ts')],
  member,
  [...member, sourceOf('quorate', 'node-cluster.ts')],
  [...member, sourceOf('runtime', 'serving/index.ts')],
  [sourceOf('kvd', 'main.ts')],
  [sourceOf('runtime', 'lists/thread.ts')],
  [sourceOf('standby', 'guard/main.ts')],
];

export function sourceOf(name, file) {
  return join(packages, name, 'src', file);
}

/**
 * Returns a rolldown group that has one chunk for the modules that the same setups need. rolldown
 * alone would make one for each combination of entry points, and every file costs time at startup.
 */
export async function groupBySetups(options) {
  const { output } = await build({ ...options, write: false });
  const chunks = new Map(output.map((chunk) => [chunk.fileName, chunk]));
  const groups = new Map();
  for (const [index, roots] of setups.entries()) {
    const loaded = new Set(roots.map((root) => chunkOf(root, output)));
    // The iteration also visits what it adds.
    for (const { imports } of loaded) for (const file of imports) if (chunks.has(file)) loaded.add(chunks.get(file));
    for (const { isEntry, isDynamicEntry, moduleIds } of loaded) {
      if (isEntry || isDynamicEntry) continue;
      for (const id of moduleIds) groups.set(id, `${groups.get(id) ?? 'setups'}-${index}`);
    }
  }
  return { debugName: 'setups', name: (id) => groups.get(id) ?? null, includeDependenciesRecursively: false };
}

/**
 * Returns the file name of a chunk, without its extension. Unless that name is stable, it lists the
 * chunk's workspace packages, starting with the one that has the most modules in it, and a hash.
 */
export function chunkName({ name, facadeModuleId, moduleIds }) {
  if (stableNames.has(facadeModuleId)) return stableNames.get(facadeModuleId);
  const owners = moduleIds.filter((id) => isAbsolute(id)).map((id) => relative(packages, id).split(sep)[0]);
  const shareOf = (owner) => owners.filter((each) => each === owner).length / owners.length;
  // Most chunks also include a few helpers from other packages.
  const main = [...new Set(owners)].filter((owner) => shareOf(owner) > 0.07).sort((a, b) => shareOf(b) - shareOf(a));
  return `${main.join('-') || name}-[hash]`;
}

function chunkOf(id, chunks) {
  const chunk = chunks.find(({ facadeModuleId }) => facadeModuleId === id);
  if (chunk === undefined) throw new Error(`${id} is neither an entry point nor a dynamic import; update the setups`);
  return chunk;
}
