/** Checks that queries use only documented metrics. */
import { readFileSync } from 'node:fs';

const reference = readFileSync(new URL('../../../docs/reference.md', import.meta.url), 'utf8');

/** Returns the kvd metrics in `expressions` that docs/reference.md does not list. */
export function unknownMetrics(expressions: readonly string[]): string[] {
  const used = expressions.flatMap((expression) => expression.match(/\b(?:etcd|grpc_server|quorate)_\w+/g) ?? []);
  return used.filter((name) => !reference.includes(`\`${name.replace(/_bucket$/, '')}\``));
}
