/**
 * The kvd program: its exit codes, and the end of the process after a fatal error.
 *
 *   0    asked for and done: --help, --version, a clean stop
 *   1    told something that cannot be: settings, ports, directories; a member that its cluster does not know any more
 *   2    flags written wrongly
 *   3    files on disk contradict themselves; nothing was changed
 *   137  killed by itself: a failed write or sync, a broken invariant, a second signal (or by somebody else's SIGKILL)
 */
import { FatalError, type Logger, ownVersion, StorageError } from '@quorate/base';
import { HostNames, ListenError } from '@quorate/rpc';
import { TlsError } from '@quorate/rpc/tls';
import { armCrashPoints, CrashPointError, die, killSelf, nodeClock } from '@quorate/runtime';
import { etcdVersion, StartError } from '@quorate/server';
import { daemonConfigOf, logConfigOf } from './config.ts';
import { ConfigError } from './config-error.ts';
import { Daemon, type DaemonOptions } from './daemon.ts';
import { FlagError, type ParsedFlags, parseCommand } from './flags/parse.ts';
import { helpText, usageLine, versionText } from './flags/usage.ts';
import { openLog } from './log.ts';
import { StopSignals } from './stop-signals.ts';

export { leaveHeapRoom } from '@quorate/runtime';

/**
 * Runs what the command line asks for; the process ends by itself or by signal. Resolves with
 * whether a member serves.
 */
export async function main(args: readonly string[], environment: NodeJS.ProcessEnv): Promise<boolean> {
  // Files of the daemon are for its own user only.
  process.umask(0o077);
  // Node opens a debugger on this signal unless it has a handler.
  process.on('SIGUSR1', () => {});
  try {
    const command = parseCommand(args, environment);
    if (command.run === 'help') console.log(helpText());
    else if (command.run === 'version') process.stdout.write(versionText({ kvd: ownVersion, etcd: etcdVersion }));
    else {
      await runMember(command, environment);
      return true;
    }
    return false;
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    // The reason comes last: it is the line that supervisors show.
    console.error(error.isUsage ? `${usageLine}\n${error.message}` : error.message);
    process.exit(error.isUsage ? 2 : 1);
  }
}

async function runMember(flags: ParsedFlags, environment: NodeJS.ProcessEnv): Promise<void> {
  let daemon: Daemon | undefined;
  const logger = openLog(logConfigOf(flags), () => daemon?.isStderrTorn === true);
  const onFatal = (error: unknown): void => {
    daemon?.noteDamage(error);
    die(error, logger);
  };
  process.on('uncaughtException', onFatal);
  process.on('unhandledRejection', onFatal);
  for (const { level, message, facts } of flags.notes) logger[level](message, facts);
  if (flags.given.has('logRotationConfigJson') && !flags.values.enableLogRotation) {
    logger.warn('--log-rotation-config-json has no effect without --enable-log-rotation');
  }
  logger.info('starting kvd', { version: ownVersion, etcd: etcdVersion, node: process.version, pid: process.pid });
  // The cause is the last line of the log, where people look first.
  const giveUp = async (message: string, error: Error): Promise<never> => {
    await daemon?.stop();
    logger.error(message, { error: error.message, dataDir: daemon?.dataDir });
    process.exit(1);
  };
  const onExpelled = (error: Error): void => void giveUp('member cannot continue', error);
  try {
    daemon = makeDaemon(flags, environment, { logger, onExpelled, onFatal });
    stopOnSignals(daemon, logger);
    await daemon.start();
  } catch (error) {
    if (!isStartProblem(error)) throw error;
    await giveUp('failed to start', error);
  }
}

function makeDaemon(
  flags: ParsedFlags,
  environment: NodeJS.ProcessEnv,
  options: Pick<DaemonOptions, 'logger' | 'onExpelled' | 'onFatal'>,
): Daemon {
  const config = daemonConfigOf(flags);
  const crash = armCrashPoints(environment['KVD_CRASH_AT']);
  return new Daemon(config, { ...options, crash, resolveHost, resolveSrv: (name) => new HostNames().srvRecords(name) });
}

/** Something the operator can put right without looking at the data. */
function isStartProblem(error: unknown): error is Error {
  if (error instanceof StorageError) return error.subject === 'data-dir';
  if (error instanceof FatalError) return false;
  const kinds = [ConfigError, CrashPointError, ListenError, StartError, TlsError];
  return kinds.some((kind) => error instanceof kind);
}

function stopOnSignals(daemon: Daemon, logger: Logger): void {
  const stop = (): void => void daemon.stop().then(() => process.exit(0));
  const signals = new StopSignals({ clock: nodeClock, logger, stop, kill: killSelf });
  process.on('SIGTERM', (signal) => signals.receive(signal));
  process.on('SIGINT', (signal) => signals.receive(signal));
}

async function resolveHost(host: string): Promise<readonly string[]> {
  const addresses = await new HostNames().addresses(host);
  return addresses.map(({ address }) => address);
}
