/** Starts the kvd and etcd clusters under test, with identical settings and on the same disk. */
import { type ChildProcess, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isHealthy, killServers, memberFlags, ServerProcess, type Usage } from '@quorate/test/launcher';
import type { Certificate } from '../generator/h2-connection.ts';

const here = dirname(fileURLToPath(import.meta.url));
/** Root directory of the repository. */
export const root: string = join(here, '..', '..', '..', '..');

export type Kind = 'kvd' | 'etcd';

export interface Server {
  readonly kind: Kind;
  readonly version: string;
  /** Client endpoints, leader first. */
  readonly endpoints: readonly string[];
  /** Certificate shared by members and clients when TLS is enabled. */
  readonly certificate: Certificate | undefined;
  /** Process ids of the members, leader first. */
  readonly pids: readonly number[];
  /** Returns the sum over all members. */
  usage(): Usage;
  /** Returns the disk space allocated to all data directories. */
  diskBytes(): number;
  /** Queries the probe in each member and returns the reports, leader first. Empty for etcd. */
  queryProbes<T>(): Promise<T[]>;
  /** Sends SIGSTOP to all members, or only to the one at `endpoint`, until {@link resume}. */
  suspend(endpoint?: string): void;
  resume(endpoint?: string): void;
  stop(): Promise<void>;
}

/** Returns the last etcd in `QUORATE_ETCD`, which is the newest, or else the one on the PATH. */
export function findEtcd(): string | undefined {
  const listed = (name: string): string[] => process.env[name]?.split(':') ?? [];
  const directories = [...listed('QUORATE_ETCD').reverse(), ...listed('PATH')];
  return directories.map((directory) => join(directory, 'etcd')).find((path) => existsSync(path));
}

/** Returns the command that starts a server. `program` overrides this checkout's kvd. */
export function programOf(
  kind: Kind,
  program: string = join(root, 'packages', 'kvd', 'bin', 'kvd.js'),
): { command: string; args: string[]; version: string } {
  if (kind === 'kvd') {
    return { command: process.execPath, args: [program], version: firstLine(process.execPath, [program, '--version']) };
  }
  const etcd = findEtcd();
  if (etcd === undefined) throw new Error('etcd is not installed');
  return { command: etcd, args: [], version: firstLine(etcd, ['--version']) };
}

function firstLine(command: string, args: readonly string[]): string {
  return execFileSync(command, args, { encoding: 'utf8' }).split('\n')[0]!.trim();
}

export interface ServerOptions {
  /**
   * A module to preload into each kvd that reports measurements over IPC. It adds a small overhead.
   */
  readonly probe?: 'loop-probe' | 'cpu-probe';
  /** Path of the kvd of another checkout. */
  readonly program?: string | undefined;
  /** Defaults to 1000, the default of both servers. */
  readonly electionTimeoutMs?: number;
  /** Additional command-line flags for each member. */
  readonly flags?: readonly string[];
  /** By default, all members listen on loopback. */
  readonly hosts?: readonly Host[];
  /** Enables mutual TLS, with this certificate for all members and clients. */
  readonly certificate?: Certificate | undefined;
}

/** The host on which a member runs. */
export interface Host {
  readonly address: string;
  /** Command prefix that runs a program on this host. */
  readonly prefix: readonly string[];
}

const loopback: Host = { address: '127.0.0.1', prefix: [] };
/** Offset from a member's client port to its plaintext metrics and health port. */
const metricsPortOffset = 50;

/**
 * Starts `size` members in `directory`, which is emptied first, and waits until all are healthy.
 */
export async function startServer(
  kind: Kind,
  size: number,
  directory: string,
  basePort: number,
  options: ServerOptions = {},
): Promise<Server> {
  const isProbed = options.probe !== undefined && kind === 'kvd';
  const { command, args, version } = programOf(kind, options.program);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const members = addressesOf(size, basePort, options.hosts);
  const preload = isProbed ? ['--import', join(here, `${options.probe}.js`)] : [];
  const processes = members.map((member) => {
    const flags = [...flagsOf(member, members, directory, options), ...(options.flags ?? [])];
    const logPath = join(directory, `${member.name}.log`);
    return new ServerProcess([...member.prefix, command, ...preload, ...args, ...flags], logPath, { ipc: isProbed });
  });
  try {
    await Promise.all(
      members.map(({ name, metrics }, i) =>
        processes[i]!.waitFor(`${kind} ${name} healthy`, 30_000, () => isHealthy(metrics)),
      ),
    );
  } catch (error) {
    await killServers(processes);
    throw error;
  }
  const ranked = await leaderFirst(members);
  const endpoints = ranked.map(({ client }) => client);
  const byLeader = ranked.map((member) => processes[members.indexOf(member)]!.child);
  const signal = (name: NodeJS.Signals, endpoint: string | undefined): void => {
    for (const [i, child] of byLeader.entries())
      if (endpoint === undefined || endpoint === endpoints[i]) child.kill(name);
  };
  return {
    kind,
    version,
    endpoints,
    certificate: options.certificate,
    suspend: (endpoint) => signal('SIGSTOP', endpoint),
    resume: (endpoint) => signal('SIGCONT', endpoint),
    pids: byLeader.map(({ pid }) => pid!),
    usage: () => usageOf(processes),
    diskBytes: () => diskBytesOf(directory),
    queryProbes: <T>() => Promise.all(isProbed ? byLeader.map((child) => reportOf<T>(child)) : []),
    stop: () => killServers(processes),
  };
}

/** A member's name and its addresses in host:port form. */
interface MemberAddresses {
  readonly name: string;
  readonly prefix: readonly string[];
  readonly client: string;
  readonly peer: string;
  readonly metrics: string;
}

function addressesOf(size: number, basePort: number, hosts: readonly Host[] = []): MemberAddresses[] {
  return Array.from({ length: size }, (_, i) => {
    const { address, prefix } = hosts[i] ?? loopback;
    const port = basePort + 2 * i;
    return {
      name: `m${i + 1}`,
      prefix,
      client: `${address}:${port}`,
      peer: `${address}:${port + 1}`,
      metrics: `${address}:${port + metricsPortOffset}`,
    };
  });
}

function flagsOf(
  { name, client, peer, metrics }: MemberAddresses,
  members: readonly MemberAddresses[],
  directory: string,
  { electionTimeoutMs = 1_000, certificate }: ServerOptions,
): string[] {
  const scheme = certificate === undefined ? 'http' : 'https';
  const initialCluster = members.map((member) => `${member.name}=${scheme}://${member.peer}`).join(',');
  const [clientUrl, peerUrl] = [`${scheme}://${client}`, `${scheme}://${peer}`];
  return [
    ...memberFlags({ name, dataDir: join(directory, name), clientUrl, peerUrl, initialCluster, logLevel: 'error' }),
    ...['--listen-metrics-urls', `http://${metrics}`, '--quota-backend-bytes', String(8 * 1024 ** 3)],
    ...['--election-timeout', String(electionTimeoutMs)],
    ...(certificate === undefined ? [] : ['', 'peer-'].flatMap((prefix) => tlsFlags(prefix, certificate))),
  ];
}

/** Returns the flags that require a trusted certificate from both sides of a connection. */
function tlsFlags(prefix: string, { certFile, keyFile }: Certificate): string[] {
  const files = [
    `--${prefix}cert-file`,
    certFile,
    `--${prefix}key-file`,
    keyFile,
    `--${prefix}trusted-ca-file`,
    certFile,
  ];
  return [...files, `--${prefix}client-cert-auth`];
}

async function reportOf<T>(child: ChildProcess): Promise<T> {
  child.send('report');
  return (await once(child, 'message'))[0] as T;
}

/** Unit of the `blocks` field of stat, in bytes. */
const statBlockBytes = 512;

function diskBytesOf(directory: string): number {
  let bytes = 0;
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) bytes += diskBytesOf(path);
    // A WAL segment or temporary file may have been deleted since the directory was listed.
    else bytes += (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * statBlockBytes;
  }
  return bytes;
}

async function leaderFirst(members: readonly MemberAddresses[]): Promise<MemberAddresses[]> {
  const leading = await Promise.all(
    members.map(async ({ metrics }) => {
      const text = await (await fetch(`http://${metrics}/metrics`)).text();
      return /^etcd_server_is_leader 1$/m.test(text);
    }),
  );
  return [...members].sort((a, b) => Number(leading[members.indexOf(b)]) - Number(leading[members.indexOf(a)]));
}

function usageOf(processes: readonly ServerProcess[]): Usage {
  const usages = processes.map((member) => member.usage());
  const sum = (field: keyof Usage): number => usages.reduce((total, usage) => total + usage[field], 0);
  return { cpuSeconds: sum('cpuSeconds'), residentBytes: sum('residentBytes') };
}
