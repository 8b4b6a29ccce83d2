/** Wraps Porcupine, a third-party linearizability checker. `.ci/setup` builds test/porcupine. */
import { runCommand } from '../cli/kvctl.ts';

export const porcupineProgram = 'porcupine-check';

/**
 * Checks a history in the JSON Lines format of `kvctl check consistency`. Returns `ok`, `unknown`,
 * or `illegal` followed by the offending calls.
 */
export async function runPorcupine(history: string): Promise<string> {
  const { code, stdout, stderr } = await runCommand(porcupineProgram, [], { input: history, limitMs: 60_000 });
  if (code !== 0) throw new Error(`${porcupineProgram} exited with ${code}: ${stderr}`);
  return stdout.trim();
}
