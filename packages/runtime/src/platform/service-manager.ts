/**
 * Tells systemd, or another service manager, when this process is ready and when it stops. It does
 * so by sd_notify(3), which units with `Type=notify` wait for, as etcd's do.
 *
 * That is a datagram on a Unix socket, and Node.js has no such sockets. It must come from this very
 * process, or systemd ignores it unless the unit says `NotifyAccess=all`. So a helper, in a
 * language that is at hand, opens the socket, hands it over (SCM_RIGHTS) and ends. Node keeps a
 * socket of a kind it does not know open, and its descriptor can be written to like a file.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { readdirSync, readlinkSync, writeSync } from 'node:fs';
import type { Logger } from '@quorate/base';

export type ServiceState = 'READY=1' | 'STOPPING=1';

/** A helper that takes longer is ended. */
const helperLimitMs = 5_000;

/**
 * Both connect a datagram socket to $NOTIFY_SOCKET, whose name in the abstract space begins with @,
 * send it over descriptor 3 with its inode in a message that Node understands, and wait until they
 * are let go.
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
my $number = (\`uname -m\` =~ /^x86_64/) ? 46 : 211;
syscall($number, 3, $message, 0) > 0 or exit 1;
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
  ['perl', '-e', perl],
  ['python3', '-c', python],
];

/**
 * Sends `state`, if a service manager wants to know. Returns at once and never fails: what goes
 * wrong is logged. Resolves when it is done, for tests.
 */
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
  // In its own name, which counts for root and with NotifyAccess=all.
  if (await succeeds(start(['systemd-notify', state], environment, 'ignore'))) return;
  logger.warn('could not notify the service manager: perl, python3 or systemd-notify is needed', { state, address });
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
    // It is not installed.
    child.once('error', () => resolve(false));
    child.once('exit', (code) => resolve(code === 0));
  });
}

/** Writes to the socket with that inode; false when it is not there or takes nothing. */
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
    // Closed meanwhile.
    return '';
  }
}
