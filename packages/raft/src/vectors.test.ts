/**
 * Runs etcd's Raft test scripts from QUORATE_RAFT_VECTORS, the sources of etcd-io/raft. All output
 * is compared except the text of log lines (INFO, DEBUG, …). Their presence still matters, because
 * a command with no output prints "ok".
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { env } from 'node:process';
import { needs } from '@quorate/base/testing';
import { describe, expect, test } from 'vitest';
import { confchangeScript } from './testing/confchange-script.ts';
import { directivesOf, type ScriptHandler } from './testing/datadriven.ts';
import { Interaction } from './testing/interaction.ts';
import { quorumScript } from './testing/quorum-script.ts';
import { traceLine } from './testing/script-output.ts';

const directory = env['QUORATE_RAFT_VECTORS'] ?? '';

const kinds: readonly { readonly path: string; readonly handler: () => ScriptHandler }[] = [
  { path: 'testdata', handler: () => new Interaction().handle },
  { path: 'quorum/testdata', handler: () => quorumScript },
  { path: 'confchange/testdata', handler: confchangeScript },
];

/** Scripts for unsupported features. */
const unsupported: ReadonlySet<string> = new Set([
  // After a heartbeat response, etcd resends a probe with its entries, whereas our repeated probe is
  // empty. The script expects those entries.
  'async_storage_writes_append_aba_race.txt',
  // Configuration changes without validation.
  'confchange_disable_validation.txt',
  // A removed leader that does not step down.
  'confchange_v1_remove_leader.txt',
  // Lease-based reads, which rely on clocks.
  'forget_leader_read_only_lease_based.txt',
]);

function withoutTrace(output: string): string {
  return output
    .split('\n')
    .filter((line) => !traceLine.test(line))
    .join('\n');
}

if (existsSync(directory)) {
  for (const { path, handler } of kinds) {
    describe(`vectors in ${path}`, () => {
      const files = readdirSync(join(directory, path)).filter(
        (name) => name.endsWith('.txt') && !unsupported.has(name),
      );
      test.each(files)('%s', (name) => {
        const run = handler();
        const directives = directivesOf(readFileSync(join(directory, path, name), 'utf8'));
        expect(directives.length).toBeGreaterThan(0);
        for (const directive of directives) {
          const where = `${name}:${directive.line} ${directive.command}`;
          expect(`${where}\n${withoutTrace(run(directive))}`).toBe(`${where}\n${withoutTrace(directive.expected)}`);
        }
      });
    });
  }
} else {
  test('raft vectors', needs('the sources of etcd-io/raft in QUORATE_RAFT_VECTORS', false), () => {});
}
