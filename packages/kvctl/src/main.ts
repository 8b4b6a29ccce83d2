/** The kvctl program: gives the process to `run`. Only this file and process.ts touch it. */
import { readFileSync } from 'node:fs';
import { isatty } from 'node:tty';
import { ownVersion } from '@quorate/base';
import { systemClock } from '@quorate/client/internal';
import { processIo, readHidden } from './process.ts';
import { run } from './run.ts';
import { type ByteString, fromBytes, fromText } from './text/bytes.ts';

/** How long the process may stay alive after its command has finished. */
const lingerMs = 1_000;

export async function main(): Promise<void> {
  // A pipe that is closed early (`kvctl get … | head`) ends the program quietly, with the code a
  // shell gives for SIGPIPE.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') process.exit(141);
    process.stderr.write(`Error: cannot write the output: ${error.message}\n`);
    process.exit(1);
  });
  // Warnings of libraries about Node's future are nothing for the users of a program, nor is what
  // its transport logs.
  process.noDeprecation = true;
  process.env['GRPC_VERBOSITY'] ??= 'NONE';

  let isInputUsed = false;
  // Node ends a process in which nothing is left to wait for, also in the middle of a command.
  process.exitCode = 1;
  process.exitCode = await run(argumentBytes(), {
    ...processIo,
    env: process.env,
    // Node makes a stream when it is first looked at, and most commands read nothing.
    get stdin() {
      isInputUsed = true;
      return process.stdin;
    },
    stdout: process.stdout,
    get stderr() {
      return process.stderr;
    },
    clock: systemClock,
    readFile: readFileSync,
    isTerminal: isatty(2),
    readHidden: isatty(0) ? readHidden : undefined,
    columns: Math.min(process.stdout.columns ?? 100, 120),
    version: ownVersion,
  });
  // Unread input must not keep the program waiting.
  if (isInputUsed) process.stdin.destroy();
  endSoon();
}

/**
 * Ends a process that has nothing left to do but a connection to secure: grpc-js, which goes
 * through proxies, does not close it. Output may still wait for its reader, such as a pager.
 */
function endSoon(): void {
  setTimeout(() => {
    if (process.stdout.writableLength + process.stderr.writableLength === 0) process.exit();
    endSoon();
  }, lingerMs).unref();
}

/**
 * The arguments as the bytes they were: Node decodes them as UTF-8 and loses what is not. Linux
 * still has them.
 */
function argumentBytes(): ByteString[] {
  const decoded = process.argv.slice(2);
  if (process.platform !== 'linux' || !decoded.some((argument) => argument.includes('\ufffd')))
    return decoded.map(fromText);
  const words = fromBytes(readFileSync('/proc/self/cmdline')).split('\0');
  return words.slice(0, -1).slice(-decoded.length);
}
