/** Runs one benchmark in a child process, with its own temporary directory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** A run that takes longer than this is assumed to hang, and is killed. */
const runTimeoutMs = 10 * 60_000;

/** Returns the rows of the benchmark's results file. Rejects if it fails. */
export async function runBenchmark(command: string): Promise<unknown[]> {
  const scratch = mkdtempSync(join(tmpdir(), 'quorate-bench-all-'));
  const [data, output] = [join(scratch, 'data'), join(scratch, 'output')];
  mkdirSync(data);
  const cli = fileURLToPath(new URL('../cli.js', import.meta.url));
  // In its own process group, the benchmark can be killed together with its servers.
  const child = spawn(process.execPath, [cli, ...command.split(' '), '--directory', data, '--output', output], {
    stdio: ['ignore', 'inherit', 'inherit'],
    detached: true,
  });
  const interrupt = (): void => {
    killGroup(child.pid!);
    process.exit(130);
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, interrupt);
  const timer = setTimeout(() => killGroup(child.pid!), runTimeoutMs);
  const [code, signal] = await once(child, 'exit');
  clearTimeout(timer);
  for (const each of signals) process.off(each, interrupt);
  killGroup(child.pid!);
  if (code !== 0) throw new Error(`"npm run bench -- ${command}" exited with ${code ?? signal}; see ${data}`);
  const text = readFileSync(join(output, readdirSync(output)[0]!), 'utf8');
  rmSync(scratch, { recursive: true, force: true });
  return (JSON.parse(text) as { rows: unknown[] }).rows;
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // All of its processes have exited.
  }
}
