/**
 * Rewords messages of an embedded member: they name the options of `open` and the methods of `db`,
 * where those of a server name its flags and commands.
 */
import type { Logger } from '@quorate/base';
import { TlsError } from '@quorate/rpc/tls';
import { StartError } from '@quorate/server';

/** A longer flag stands before those that it begins with. */
const ownWords: readonly (readonly [RegExp, string])[] = [
  [/"kvctl member remove (\w+)", "kvctl member add"/g, "db.cluster.memberRemove('$1') and memberAdd() at another one"],
  [/kvctl member add \S+ --learner --peer-urls=(\S+)/g, "db.cluster.memberAdd(['$1'], { isLearner: true })"],
  [/"kvctl member add"/g, 'db.cluster.memberAdd()'],
  [/"kvctl member list"/g, 'db.cluster.memberList()'],
  [/--initial-cluster-state=existing/g, "cluster.state 'existing'"],
  [/--initial-cluster-token/g, 'cluster.token'],
  [/--initial-cluster/g, 'cluster.members'],
  [/--rejoin-after-data-loss( \(in a config file: [^)]*\))?/g, 'cluster.rejoinAfterDataLoss'],
  [/--join/g, 'cluster.join'],
  [/--name/g, 'name'],
  [/--data-dir/g, 'dataDir'],
  [/\bflags\b/g, 'options'],
  [/\bkvd (?=\d)/g, 'quorate '],
];

/**
 * The same error, but for a StartError, whose advice can be followed with the library, and for
 * files that an option names wrongly.
 */
export function inOwnWords(error: unknown): unknown {
  if (error instanceof TlsError) return new TypeError(error.message, { cause: error });
  return error instanceof StartError ? new StartError(withOwnWords(error.message)) : error;
}

/** Passes warnings on, with the reasons why a member waits in the same words. */
export function withOwnReasons(logger: Logger): Pick<Logger, 'warn'> {
  return {
    warn: (message, facts) => logger.warn(message, { ...facts, reason: withOwnWords(String(facts?.['reason'])) }),
  };
}

function withOwnWords(message: string): string {
  return ownWords.reduce((text, [word, own]) => text.replace(word, own), message);
}
