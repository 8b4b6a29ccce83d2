/**
 * Lets simulator seeds shrink the limits that are module constants. The plugin turns them into
 * variables and registers them for packages/sim/src/swarm/small-limits.ts. The published package is
 * bundled without it.
 */
import { relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const packages = fileURLToPath(new URL('../packages', import.meta.url));
const sources = /^(?:client|recipes|rpc|quorate)\/src\/.*(?<!\.test)\.ts$/;
const notSimulated = /\/testing\/|^rpc\/src\/(?:h2|gateway|grpc-js|tls)\/|\/shared-replica\.ts$/;
/** A top-level constant whose value is an integer or a product of integers. */
const constant = /^(export )?const (\w+)(?=(?:: number)? = \d[\d_ *]*;)/gm;
const limitName = /(?:Max|Size|Keys|Count|Below|WindowBytes|(?:Size|Bytes)Default)$/;
const durationName = /Ms(?![a-z])|Micros|[tT]tl/;

/** A plugin for vite and rolldown. It must follow any plugin that relies on the original text. */
export const shrinkableLimits = {
  name: 'shrinkable-limits',
  enforce: 'pre',
  transform(source, path) {
    const file = relative(packages, path).replaceAll(sep, '/');
    if (!sources.test(file) || notSimulated.test(file)) return undefined;
    const names = [];
    const code = source.replace(constant, (text, exported = '', name) => {
      if (!limitName.test(name) || durationName.test(name)) return text;
      names.push(name);
      // The padding keeps all positions, so the source map stays valid.
      return `${exported}let   ${name}`;
    });
    if (names.length === 0) return undefined;
    const id = JSON.stringify(file.replace('/src/', '/').replace(/\.ts$/, ''));
    const module = `{ id: ${id}, defaults: { ${names} }, set(values) { ({ ${names} } = values); } }`;
    return { code: `${code}\n(globalThis.shrinkableLimits ??= []).push(${module});\n`, map: null };
  },
};
