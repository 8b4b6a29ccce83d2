/**
 * Processes whose event loops are blocked while their shared directory changes owners must not read
 * old values. `QUORATE_SCALE=7` runs 70 takeovers.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { silentLogger } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import * as quorate from 'quorate';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { KvdProcess, kvctlProgram } from '../../support/servers/kvd-process.ts';
import { previousRelease, releasedBuild } from '../../support/upgrades/released.ts';

interface Program {
  readonly child: ChildProcess;
  nextLine(): Promise<string | undefined>;
  kill(): Promise<void>;
}

/** Ends the owner's ownership or pauses it, and sets the key to `new`. */
type Change = (dataDir: string, owner: Program) => Promise<void>;

const released = releasedBuild(previousRelease.commit);
const ownerSource = `
  const { open } = await import(process.argv[2]);
  const db = await open({ ...JSON.parse(process.argv[1]), shared: true });
  await db.text.put('key', 'old');
  console.log('ready');
  process.stdin.resume().on('end', () => process.exit());
`;

let readers: Program[];
beforeAll(() => {
  readers = [1, 2].map(() => start([join(root, 'test/support/embedded/blocked-reader.mjs')]));
});
afterAll(() => Promise.all(readers.map((reader) => reader.kill())));

function start(args: readonly string[]): Program {
  const child = spawn(process.execPath, args, { cwd: join(root, 'test'), stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const lines = createInterface({ input: child.stdout! })[Symbol.asyncIterator]();
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL');
    await closed;
  };
  return { child, kill, nextLine: async () => (await lines.next()).value };
}

async function write(options: quorate.OpenOptions, { open }: typeof quorate = quorate): Promise<void> {
  await using db = await open(options);
  await db.text.put('key', 'new');
}

function afterKill(successor: (dataDir: string) => Promise<void>): Change {
  return (dataDir, owner) => owner.kill().then(() => successor(dataDir));
}

/** Another process's write waits for the paused owner, which then continues or dies. */
function afterPause(signal: NodeJS.Signals): Change {
  return async (dataDir, { child }) => {
    await using db = await quorate.open({ dataDir, shared: true, logger: silentLogger });
    child.kill('SIGSTOP');
    const writing = db.text.put('key', 'new', { timeoutMs: 100_000 });
    child.kill(signal);
    await writing;
  };
}

async function writeWithKvd(directory: string): Promise<void> {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const initialCluster = `default=http://127.0.0.1:${peerPort}`;
  const kvd = new KvdProcess({ name: 'default', directory, clientPort, peerPort, initialCluster, flags: [] });
  kvd.start();
  try {
    await kvd.healthy();
    await using client = new quorate.Client({ endpoints: [kvd.endpoint] });
    await client.text.put('key', 'new');
  } finally {
    await kvd.kill('SIGKILL');
  }
}

/** Follows the manual, which moves the contents of the directory. */
async function restore(dataDir: string): Promise<void> {
  const backup = `${dataDir}.db`;
  await using source = await quorate.open({ inMemory: true });
  await source.text.put('key', 'new');
  await source.backup(backup);
  const names = readdirSync(dataDir);
  const [restored, old] = [join(dataDir, 'new'), join(dataDir, 'old')];
  execFileSync(process.execPath, [kvctlProgram, 'snapshot', 'restore', backup, '--data-dir', restored], {
    stdio: 'pipe',
  });
  mkdirSync(old);
  for (const name of names) renameSync(join(dataDir, name), join(old, name));
  for (const name of readdirSync(restored)) renameSync(join(restored, name), join(dataDir, name));
  rmSync(restored, { recursive: true });
}

/** Puts another store into the directory, which has the key at the same revision. */
async function replace(dataDir: string): Promise<void> {
  await write({ dataDir: `${dataDir}.other`, shared: true });
  for (const name of readdirSync(dataDir)) rmSync(join(dataDir, name), { recursive: true });
  for (const name of readdirSync(`${dataDir}.other`)) renameSync(join(`${dataDir}.other`, name), join(dataDir, name));
}

const writeWithPrevious = (shared: boolean) => async (dataDir: string) =>
  write({ dataDir, shared }, await released!.load<typeof quorate>('quorate'));

const changes: [
  string,
  Change,
  { readonly thread?: true; readonly needsRelease?: true; readonly isPrevious?: true },
][] = [
  ['a kill and a takeover', afterKill((dataDir) => write({ dataDir, shared: true })), { thread: true }],
  ['a pause', afterPause('SIGCONT'), { thread: true }],
  ['a pause, a kill and a takeover', afterPause('SIGKILL'), {}],
  ['a kill and an unshared open', afterKill((dataDir) => write({ dataDir })), {}],
  ['a kill and kvd', afterKill(writeWithKvd), {}],
  ['a kill and another history with the same revisions', afterKill(replace), {}],
  ['a kill and a restore', afterKill(restore), {}],
  ['a kill and a takeover by the previous release', afterKill(writeWithPrevious(true)), { needsRelease: true }],
  ['a kill and an unshared open by the previous release', afterKill(writeWithPrevious(false)), { needsRelease: true }],
  [
    'a kill and a takeover from the previous release, which they run too',
    afterKill((dataDir) => write({ dataDir, shared: true })),
    { needsRelease: true, isPrevious: true },
  ],
];

test.for(Array.from({ length: scaled(1) }, () => changes).flat())(
  'blocked readers get the new value after %s',
  async ([, change, { thread, needsRelease, isPrevious }], { skip }) => {
    if (needsRelease === true && released === undefined) skip('the git history lacks the previous release');
    const parent = mkdtempSync(join(tmpdir(), 'quorate-blocked-'));
    const [dataDir, resumeFile] = [join(parent, 'data'), join(parent, 'resume')];
    const library = isPrevious ? released!.library : 'quorate';
    const owner = start(['--input-type=module', '-e', ownerSource, JSON.stringify({ dataDir, thread }), library]);
    onTestFinished(() => owner.kill().then(() => rmSync(parent, { recursive: true })));
    const nextLines = (): Promise<unknown> => Promise.all(readers.map((reader) => reader.nextLine()));
    expect(await owner.nextLine()).toBe('ready');
    for (const { child } of readers) child.stdin!.write(`${JSON.stringify({ dataDir, resumeFile, library })}\n`);
    expect(await nextLines()).toEqual(['blocked', 'blocked']);

    await change(dataDir, owner).finally(() => writeFileSync(resumeFile, ''));

    expect(await nextLines()).toEqual(['new', 'new']);
  },
);
