/**
 * Entry point of kvd, which maps outcomes to exit codes:
 *
 * - 0: `--help`, `--version` or a clean shutdown.
 * - 1: invalid settings, unusable ports or directories, or removal from the cluster.
 * - 2: invalid flag syntax.
 * - 3: corrupt files, which are left unmodified.
 * - 137: SIGKILL, from another process or from kvd itself after a failed write or sync, a broken
 *   invariant or a second signal.
 */
import { isatty } from 'node:tty';
import { FatalError, type Logger, ownVersion, StorageError } from '@quorate/base';
import { HostNames, ListenError } from '@quorate/rpc';
import { TlsError } from '@quorate/rpc/tls';
import { armCrashPoints, CrashPointError, die, killSelf, nodeClock, unshareStderr } from '@quorate/runtime';
import { etcdVersion, StartError } from '@quorate/server';
import { bannerText } from './banner.ts';
import { daemonConfigOf, logConfigOf } from './config.ts';
import { ConfigError } from './config-error.ts';
import { Daemon, type DaemonOptions } from './daemon.ts';
import { checkDefaultDataDir } from './default-data-dir.ts';
import { FlagError, type ParsedFlags, parseCommand } from './flags/parse.ts';
import { helpText, usageLine, versionText } from './flags/usage.ts';
import { openLog } from './log.ts';
import { FileSink } from './log-sink.ts';
import { StopSignals } from './stop-signals.ts';

export { tuneGarbageCollection } from '@quorate/runtime';

/**
 * Runs the command line, and resolves with whether a member is serving. In that case, the process
 * runs until a signal or a fatal error.
 */
export async function main(args: readonly string[], environment: NodeJS.ProcessEnv): Promise<boolean> {
  // Only the daemon's user may access the files it creates.
  process.umask(0o077);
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
    // Print the reason last, because process supervisors show the last line.
    console.error(error.isUsage ? `${usageLine}\n${error.message}` : error.message);
    process.exit(error.isUsage ? 2 : 1);
  }
}

async function runMember(flags: ParsedFlags, environment: NodeJS.ProcessEnv): Promise<void> {
  let daemon: Daemon | undefined;
  const logger = openLog(logConfigOf(flags), () => daemon?.isStderrTorn === true);
  const onFatal = (error: unknown): void => {
    daemon?.recordCorruption(error);
    die(error, logger);
  };
  process.on('uncaughtException', onFatal);
  process.on('unhandledRejection', onFatal);
  for (const { level, message, facts } of flags.notes) logger[level](message, facts);
  logger.info('starting kvd', { version: ownVersion, etcd: etcdVersion, node: process.version, pid: process.pid });
  // Log the cause after shutdown, so that it is the last line of the log.
  const exitWithError = async (message: string, error: Error): Promise<never> => {
    await daemon?.stop();
    logger.error(message, { error: error.message, dataDir: daemon?.dataDir });
    process.exit(1);
  };
  const onRejected = (error: Error): void => void exitWithError('member cannot continue', error);
  try {
    await unshareStderr();
    daemon = makeDaemon(flags, environment, { logger, onRejected, onFatal });
    stopOnSignals(daemon, logger);
    await daemon.start();
    const { listeners, dataDir } = daemon;
    // Anywhere but on a terminal, standard error contains only log lines.
    if (listeners !== undefined && isatty(2)) new FileSink({ output: 'stderr' }).write(bannerText(listeners, dataDir));
  } catch (error) {
    if (!isStartProblem(error)) throw error;
    await exitWithError('failed to start', error);
  }
}

function makeDaemon(
  flags: ParsedFlags,
  environment: NodeJS.ProcessEnv,
  options: Pick<DaemonOptions, 'logger' | 'onRejected' | 'onFatal'>,
): Daemon {
  const config = daemonConfigOf(flags);
  if (flags.values.dataDir === '') checkDefaultDataDir(config.member.name, config.dataDir);
  const crash = armCrashPoints(environment['KVD_CRASH_AT']);
  return new Daemon(config, { ...options, crash, resolveHost, resolveSrv: (name) => new HostNames().srvRecords(name) });
}

/**
 * Returns whether the error is a setup problem that the operator can fix without touching the data.
 */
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
