/**
 * Implements sd_notify(3), which systemd units with `Type=notify` wait for.
 *
 * The notification is a datagram on a Unix socket, which Node.js does not support. It must come
 * from this process: units copied from etcd lack `NotifyAccess=all`, so systemd ignores a message
 * from `systemd-notify` unless it runs as root. A Perl or Python helper therefore opens the socket
 * and passes it to this process (SCM_RIGHTS). Node.js leaves a descriptor of an unknown type open,
 * so it can be written to like a file. Minimal Debian has only Perl, and minimal RHEL only Python.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { readdirSync, readlinkSync, writeSync } from 'node:fs';
import type { Logger } from '@quorate/base';

export type ServiceState = 'READY=1' | 'STOPPING=1';

/** A helper is killed after this time. */
const helperLimitMs = 5_000;

/** Linux system call numbers of sendmsg on 64-bit architectures. Perl has no wrapper for it. */
const sendmsgNumbers: Readonly<Record<string, number>> = { x64: 46, arm64: 211, riscv64: 211, loong64: 211 };
const sendmsg = process.platform === 'linux' ? sendmsgNumbers[process.arch] : undefined;

/**
 * Each helper connects a datagram socket to $NOTIFY_SOCKET, where a leading @ means the abstract
 * namespace. It sends the socket and its inode over the IPC channel on descriptor 3, and exits when
 * that channel closes.
 */
const perl = `
use Socket;
(my $to = $ENV{NOTIFY_SOCKET}) =~ s/^@/\\0/;
my $s;
socket($s, AF_UNIX, SOCK_DGRAM, 0) && connect($s, pack_sockaddr_un($to)) or exit 1;
my $text = sprintf("{\\"inode\\":%d}\\n", (stat $s)[1]);
my $part = pack("PQ", $text, length $text);
my $rights = pack("QiiiI", 20, SOL_SOCKET, 1, fileno $s, 0);
my $message = pack("QQPQPQQ", 0, 0, $part, 1, $rights, 24, 0);
syscall(${sendmsg}, 3, $message, 0) > 0 or exit 1;
open(my $us, "<&=3") && sysread($us, my $end, 1);
`;
const python = `
import os, socket, struct
to = os.environ["NOTIFY_SOCKET"]
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.connect("\\0" + to[1:] if to[0] == "@" else to)
us = socket.socket(fileno=3)
text = '{"inode":%d}\\n' % os.fstat(s.fileno()).st_ino
us.sendmsg([text.encode()], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", s.fileno()))])
us.recv(1)
`;

type Helper = readonly [program: string, ...args: string[]];
const helpers: readonly Helper[] = [
  ...(sendmsg === undefined ? [] : [['perl', '-e', perl] as const]),
  ['python3', '-c', python],
];

/** Sends `state` if NOTIFY_SOCKET is set. Failures are logged, so it never rejects. */
export async function notifyServiceManager(
  state: ServiceState,
  environment: NodeJS.ProcessEnv,
  logger: Logger,
): Promise<void> {
  const address = environment['NOTIFY_SOCKET'] ?? '';
  if (address === '') return;
  for (const helper of helpers) {
    if (await sendsThrough(helper, state, environment)) return;
  }
  // systemd accepts this fallback from root, or if the unit has NotifyAccess=all.
  if (await succeeds(start(['systemd-notify', state], environment, 'ignore'))) return;
  logger.warn('cannot notify the service manager: install perl, python3 or systemd-notify', { state, address });
}

async function sendsThrough(helper: Helper, state: ServiceState, environment: NodeJS.ProcessEnv): Promise<boolean> {
  const child = start(helper, environment, 'ipc');
  let isSent = false;
  child.on('message', (message) => {
    isSent = writeTo((message as { readonly inode: number }).inode, state);
    child.disconnect();
  });
  await succeeds(child);
  return isSent;
}

function start([program, ...args]: Helper, env: NodeJS.ProcessEnv, channel: 'ipc' | 'ignore'): ChildProcess {
  const child = spawn(program, args, { env, stdio: ['ignore', 'ignore', 'ignore', channel], timeout: helperLimitMs });
  child.unref();
  return child;
}

function succeeds(child: ChildProcess): Promise<boolean> {
  return new Promise((resolve) => {
    // The program is not installed.
    child.once('error', () => resolve(false));
    child.once('exit', (code) => resolve(code === 0));
  });
}

/** Writes to the socket with this inode. Returns false if it is not open or the write fails. */
function writeTo(inode: number, text: string): boolean {
  try {
    const descriptor = readdirSync('/proc/self/fd').find((name) => linkOf(name) === `socket:[${inode}]`);
    return descriptor !== undefined && writeSync(Number(descriptor), text) > 0;
  } catch {
    return false;
  }
}

function linkOf(descriptor: string): string {
  try {
    return readlinkSync(`/proc/self/fd/${descriptor}`);
  } catch {
    // The descriptor was closed after it was listed.
    return '';
  }
}
