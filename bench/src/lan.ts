/** Controls the simulated three-host network of bench/lan.sh and its packet delay. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildGo } from './go-program.ts';
import { median } from './report.ts';
import { type Host, root } from './servers.ts';

/** The simulated hosts. Traffic to and from the second and third can be delayed. */
export const hosts: readonly Host[] = [1, 2, 3].map((number) => ({
  address: `10.77.0.${number}`,
  prefix: ['ip', 'netns', 'exec', `host${number}`],
}));
const connectionsTimed = 21;

/** Returns the requirement of the simulated network that this host lacks, if any. */
export function missingForLan(): string | undefined {
  if (process.getuid?.() !== 0) return 'root, to create network namespaces';
  const absent = ['unshare', 'ip', 'go'].filter((name) => spawnSync('sh', ['-c', `command -v ${name}`]).status !== 0);
  return absent.length === 0 ? undefined : `${absent.join(', ')}: apt-get install iproute2 golang-go`;
}

/**
 * Runs a command on a temporary simulated network and returns its exit code. Appends the directory
 * for {@link delayHost} to the command's arguments.
 */
export function runOnLan(command: readonly string[]): number {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-lan-'));
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const script = join(root, 'bench', 'lan.sh');
  try {
    const args = [...namespaces, 'sh', script, directory, buildGo('delay'), ...command, directory];
    return spawnSync('unshare', args, { stdio: 'inherit' }).status ?? 1;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Sets the one-way delay of packets to and from a host. */
export async function delayHost(directory: string, host: number, milliseconds: number): Promise<void> {
  const socket = connect(join(directory, `delay${host}`));
  socket.write(`${Math.round(milliseconds * 1_000)}\n`);
  let response = '';
  for await (const chunk of socket) response += String(chunk);
  if (response !== 'ok\n') throw new Error(`the delay process for host ${host} did not respond`);
}

/** Median time to open a TCP connection. */
export async function roundTripMs(endpoint: string): Promise<number> {
  const [host, port] = endpoint.split(':') as [string, string];
  const took: number[] = [];
  for (let i = 0; i < connectionsTimed; i++) {
    const startedMs = performance.now();
    await new Promise<void>((resolve, reject) => {
      const socket = connect({ host, port: Number(port) }, () => {
        took.push(performance.now() - startedMs);
        socket.destroy();
        resolve();
      });
      socket.once('error', reject);
    });
  }
  return median(took);
}
