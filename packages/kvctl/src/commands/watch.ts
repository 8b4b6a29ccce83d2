/**
 * `watch`: prints events as they happen, and optionally runs a command for each. With
 * `--interactive`, it reads multiple watches from standard input.
 */
import type { FlagValues } from '@quorate/base';
import { CompactedError, type Watcher, type WatchUpdate } from '@quorate/client';
import { errorText } from '@quorate/client/internal';
import { type Event, EventEventType, KvError, ResponseHeader, WatchResponse } from '@quorate/proto';
import { childFailure } from '../child-failure.ts';
import { type Command, type CommandLine, command, group, valuesOf } from '../command.ts';
import { readCommandLine } from '../command-line.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, numberFlag } from '../flags.ts';
import type { Terminal } from '../io.ts';
import { enumName } from '../print/enum-name.ts';
import type { Format } from '../print/formats.ts';
import { type Session, withSession } from '../session.ts';
import { type ByteString, fromBytes, fromText, toText } from '../text/bytes.ts';
import { quote } from '../text/quote.ts';
import { splitWords } from '../txn-input.ts';
import { type WatchTarget, type WatchVariables, watchTarget, watchVariables, watchWords } from '../watch-input.ts';

/** Flags accepted on the command line and on each line in interactive mode. */
const watchFlags = {
  interactive: booleanFlag({ short: 'i', help: 'read watches from standard input, one per line' }),
  prefix: booleanFlag({ help: 'watch all keys with the prefix <key>' }),
  rev: numberFlag({ argument: 'revision', help: 'replay events from this revision (0: only new events)' }),
  prevKv: booleanFlag({ help: 'print the previous key-value pair of each event' }),
  progressNotify: booleanFlag({ help: 'print periodic progress notifications from the server' }),
};
type WatchFlags = FlagValues<typeof watchFlags>;

export const watchCommand: Command = command({
  name: 'watch',
  usage: '[key] [range_end] [-- command args...]',
  summary: 'Streams changes to a key or range',
  flags: watchFlags,
  more: `Prints events until interrupted. If a member fails, the watch resumes on another endpoint without
missing or repeating events.

The command after '--' runs once per event, sequentially, with the environment variables
ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE. All but the first
are quoted. KVCTL_WATCH_KEY and KVCTL_WATCH_RANGE_END can replace the key and range_end arguments.

With --interactive, each input line is either 'watch' with these flags and arguments, or 'progress'.

Examples:
  kvctl watch foo
  kvctl watch --prefix services/ --rev 7 --prev-kv
  kvctl watch foo -- sh -c 'echo $ETCD_WATCH_KEY changed'
`,
  run: async ({ flags, line, terminal }) => {
    const variables = watchVariables(terminal.io.env);
    if (flags.interactive) {
      if (line.args.length > 0) throw new ExitError(Exit.badArgs, 'watch --interactive accepts no arguments');
      await withSession({ terminal, line, waits: true }, (session) => new Interactive(session, variables).run());
      return;
    }
    const words = watchWords(line, variables);
    const target = watchTarget(words.range, flags);
    await withSession({ terminal, line, waits: true }, async (session) => {
      await new WatchRunner(session, { target, flags, command: words.command }).run();
      throw new ExitError(Exit.interrupted, 'watch is canceled by the server');
    });
  },
});

/** Delay before retrying a watch when there is no leader. */
const leaderPauseMs = 500;

/** The range and options of one watch, and the command to run for its events. */
interface Watched {
  readonly target: WatchTarget;
  readonly flags: WatchFlags;
  /** Command to run for each event, or empty for none. */
  readonly command: readonly ByteString[];
}

/** Runs one watch until the server cancels it permanently. */
class WatchRunner {
  readonly #session: Session;
  readonly #watched: Watched;
  /** Next revision to watch, or 0 for the current revision until the first response arrives. */
  #nextRevision: number;
  #watcher: Watcher;
  #isCanceled = false;

  constructor(session: Session, watched: Watched) {
    this.#session = session;
    this.#watched = watched;
    this.#nextRevision = watched.flags.rev;
    this.#watcher = this.#start();
  }

  requestProgress(): void {
    this.#watcher.requestProgress();
  }

  cancel(): void {
    this.#isCanceled = true;
    this.#watcher.cancel();
  }

  /**
   * Resolves when the watch is canceled by either side. Throws ExitError if the event command
   * fails.
   */
  async run(): Promise<void> {
    const { terminal } = this.#session;
    for (let isFirst = true; await this.#drainAndCheckNoLeader(); isFirst = false) {
      if (isFirst) terminal.err('Warning: no endpoint has a leader; the watch will resume when one is elected\n');
      await terminal.pause(leaderPauseMs);
      if (this.#isCanceled) return;
      this.#watcher = this.#start();
    }
  }

  #start(): Watcher {
    const { target, flags } = this.#watched;
    return this.#session.client.watch(target.key, {
      ...target.range,
      startRevision: this.#nextRevision,
      prevKv: flags.prevKv,
      progressNotify: flags.progressNotify,
      createdNotify: true,
      // A partitioned member would otherwise keep the watch open without sending events.
      requireLeader: true,
    });
  }

  /**
   * Prints events until the watch closes, then prints the reason. If the reason is a missing
   * leader, returns true instead, so that the caller retries.
   */
  async #drainAndCheckNoLeader(): Promise<boolean> {
    const { format, terminal } = this.#session;
    const show = showEvents(format);
    try {
      for await (const update of this.#watcher) await this.#show(update, show);
      return false;
    } catch (error) {
      if (error instanceof ExitError) throw error;
      if (error instanceof KvError && error.code === 'noLeader') return true;
      terminal.err(`watch was canceled (${fromText(errorText(error))})\n`);
      const { header, compactRevision } =
        error instanceof CompactedError ? error : { header: ResponseHeader.create(), compactRevision: 0 };
      show(WatchResponse.create({ header, compactRevision, canceled: true }));
      return false;
    }
  }

  async #show(update: WatchUpdate, show: (response: WatchResponse) => void): Promise<void> {
    const { header } = update;
    if (update.kind === 'created') {
      if (this.#nextRevision === 0) this.#nextRevision = header.revision + 1;
      return;
    }
    const { terminal } = this.#session;
    const events = update.kind === 'events' ? [...update.events] : [];
    if (update.kind === 'progress') terminal.out(`progress notify: ${header.revision}\n`);
    show(WatchResponse.create({ header, events }));
    this.#nextRevision = (events.at(-1)?.kv?.modRevision ?? header.revision) + 1;
    const { command } = this.#watched;
    if (command.length > 0) await runForEach(terminal, command, { header, events });
  }
}

function showEvents(format: Format): (response: WatchResponse) => void {
  return format.response(WatchResponse, ({ events }) => events.map((event) => format.text.event(event)).join(''));
}

/** Runs the command once per event, in order. */
async function runForEach(
  terminal: Terminal,
  command: readonly ByteString[],
  { header, events }: { header: ResponseHeader; events: readonly Event[] },
): Promise<void> {
  // The command writes to the same output, and must not overtake its events.
  await terminal.flush();
  for (const event of events) {
    const env = {
      ETCD_WATCH_REVISION: String(header.revision),
      ETCD_WATCH_EVENT_TYPE: quote(enumName(EventEventType, event.type)),
      ETCD_WATCH_KEY: toText(quote(fromBytes(event.kv?.key ?? Buffer.alloc(0)))),
      ETCD_WATCH_VALUE: toText(quote(fromBytes(event.kv?.value ?? Buffer.alloc(0)))),
    };
    const end = await terminal.io.spawn(command.map(toText), env).ended;
    const failure = childFailure(command[0]!, end);
    if (failure === undefined) continue;
    terminal.err(`command [${command.map(quote).join(' ')}] error (${failure.message})\n`);
    throw new ExitError(Exit.error, '');
  }
}

/** Interactive mode, in which watches run concurrently until the input ends. */
class Interactive {
  readonly #session: Session;
  readonly #variables: WatchVariables;
  readonly #runners: WatchRunner[] = [];
  readonly #failed: Promise<never>;
  #fail!: (error: unknown) => void;

  constructor(session: Session, variables: WatchVariables) {
    this.#session = session;
    this.#variables = variables;
    this.#failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
  }

  /**
   * Reads lines until the input ends, a line is invalid or a command fails. Always throws
   * ExitError.
   */
  async run(): Promise<void> {
    const { terminal, format } = this.#session;
    showEvents(format);
    try {
      for (;;) {
        const input = await Promise.race([terminal.readLine(), this.#failed]);
        if (input === undefined) throw new ExitError(Exit.invalidInput, 'error reading watch request line: EOF');
        await this.#line(input.slice(0, -1));
      }
    } finally {
      for (const runner of this.#runners) runner.cancel();
    }
  }

  async #line(line: ByteString): Promise<void> {
    const { terminal } = this.#session;
    const words = splitWords(line);
    const [name] = words;
    if (name === undefined) terminal.err(`Invalid command: ${line} (watch and progress supported)\n`);
    else if (name === 'progress') for (const runner of this.#runners) runner.requestProgress();
    else if (name !== 'watch') terminal.err(`Invalid command ${line} (only support watch)\n`);
    else if (words.length < 2 && this.#variables.key === '') {
      terminal.err(`Invalid command ${line} (command type or key is not provided)\n`);
    } else await this.#watch(line, words);
  }

  async #watch(line: ByteString, words: readonly ByteString[]): Promise<void> {
    const read = readWatch(words);
    const flags = valuesOf(watchFlags, read.given);
    const { range, command } = watchWords(read, this.#variables);
    if (range.length === 0 && command.length === 0) throw new ExitError(Exit.badArgs, 'bad number of arguments');
    try {
      const runner = new WatchRunner(this.#session, { target: watchTarget(range, flags), flags, command });
      this.#runners.push(runner);
      runner.run().catch(this.#fail);
    } catch (error) {
      if (!(error instanceof ExitError)) throw error;
      this.#session.terminal.err(`Invalid command ${line} (${error.message})\n`);
    }
  }
}

/** Command tree for interactive lines, which allows only `watch`. */
const watches = group({ name: 'kvctl', summary: '', commands: [watchCommand] });

function readWatch(words: readonly ByteString[]): CommandLine {
  let line: CommandLine;
  try {
    line = readCommandLine(watches, words);
  } catch (error) {
    // Drop the usage hint, which does not apply in interactive mode.
    throw error instanceof ExitError ? new ExitError(Exit.badArgs, error.message) : error;
  }
  if (line.isHelp) throw new ExitError(Exit.badArgs, 'pflag: help requested');
  return line;
}
