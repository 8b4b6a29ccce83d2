/** A member inside an application's project: its files, its location and the framework's logger. */
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { needs } from '@quorate/base/testing';
import { Client, open } from '@quorate/quorate';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../support/ports.ts';

function newProject(): { project: string; dataDir: string } {
  const project = mkdtempSync(join(tmpdir(), 'quorate-project-'));
  onTestFinished(() => rmSync(project, { recursive: true }));
  mkdirSync(join(project, 'data'));
  return { project, dataDir: join(project, 'data') };
}

/** Has the methods of NestJS's `Logger`, which need their `this`. */
class NestLogger {
  readonly lines: unknown[][] = [];
  debug(...args: unknown[]): void {
    this.lines.push(['debug', ...args]);
  }
  log(...args: unknown[]): void {
    this.lines.push(['log', ...args]);
  }
  warn(...args: unknown[]): void {
    this.lines.push(['warn', ...args]);
  }
  error(...args: unknown[]): void {
    this.lines.push(['error', ...args]);
  }
}

test('Git ignores the sockets of an existing store, but not its data or other files', needs('git'), async () => {
  const { project, dataDir } = newProject();
  const git = (...args: string[]): string[] =>
    execFileSync('git', args, { cwd: project, encoding: 'utf8' }).trim().split('\n');
  git('init', '--quiet');
  writeFileSync(join(dataDir, 'notes.txt'), '');
  await (await open({ dataDir })).close();

  await using _db = await open({ dataDir, shared: true });

  const sockets = readdirSync(project, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isSocket())
    .map(({ parentPath, name }) => relative(project, join(parentPath, name)));
  expect(sockets).toHaveLength(2);
  expect(git('check-ignore', ...sockets, 'data/notes.txt', 'data/db')).toEqual(sockets);
  // Older versions take every file there for a socket.
  expect(readdirSync(join(dataDir, 'lock.tmp'))).toHaveLength(1);
});

test('uses .ignore if the user has a .gitignore, which it never changes', async () => {
  const { dataDir } = newProject();
  writeFileSync(join(dataDir, '.gitignore'), 'mine\n');
  const db = await open({ dataDir });
  expect(readFileSync(join(dataDir, '.ignore'), 'utf8')).toContain('\n/lock.tmp/\n/socket.tmp/\n');
  await db.close();
  expect(readFileSync(join(dataDir, '.gitignore'), 'utf8')).toBe('mine\n');
  expect(existsSync(join(dataDir, '.ignore'))).toBe(false);
});

test.each([
  ['removes the .gitignore that a crash left', '', false],
  ['keeps its .gitignore if the user has edited it', 'mine\n', true],
])('%s', async (_, addition, isKept) => {
  const { dataDir } = newProject();
  const path = join(dataDir, '.gitignore');
  const first = await open({ dataDir });
  const text = readFileSync(path, 'utf8');
  await first.close();
  writeFileSync(path, text + addition);
  await (await open({ dataDir })).close();
  expect(readdirSync(dataDir).filter((name) => name.startsWith('.'))).toEqual(isKept ? ['.gitignore'] : []);
});

test.each([false, true])(
  'keeps the .gitignore as long as the socket of a crashed owner; shared: %s',
  async (shared) => {
    const { dataDir } = newProject();
    mkdirSync(join(dataDir, 'socket.tmp'));
    const leftovers = (): string[] => ['.gitignore', 'socket.tmp'].filter((name) => existsSync(join(dataDir, name)));
    writeFileSync(join(dataDir, 'db'), 'not a store');
    await expect(open({ dataDir })).rejects.toThrow();
    expect(leftovers()).toEqual(['.gitignore', 'socket.tmp']);
    rmSync(join(dataDir, 'db'));
    await (await open({ dataDir, shared })).close();
    expect(leftovers()).toEqual([]);
  },
);

test.each([false, true])('rejects a build output, and says how to move a store; shared: %s', async (shared) => {
  const { project } = newProject();
  const [outside, output] = [join(project, 'store'), join(project, '.next')];
  const dataDir = join(output, 'data');
  await expect(open({ dataDir, shared })).rejects.toThrow('the next Next.js build deletes');
  expect(existsSync(output)).toBe(false);

  await using first = await open({ dataDir: outside, shared });
  await first.text.put('key', 'value');
  await first.close();
  mkdirSync(output);
  renameSync(outside, dataDir);
  const names = readdirSync(dataDir);
  await expect(open({ dataDir, shared })).rejects.toThrow('move the whole directory');
  expect(readdirSync(dataDir)).toEqual(names);

  renameSync(dataDir, outside);
  await using moved = await open({ dataDir: outside, shared });
  expect(await moved.text.get('key')).toBe('value');
});

test("a member and a client accept NestJS's logger", async () => {
  const logger = new NestLogger();
  await using _db = await open({ inMemory: true, logger });
  const election = ['log', expect.stringContaining('leader'), expect.objectContaining({ term: expect.any(Number) })];
  expect(logger.lines).toContainEqual(election);

  const endpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  await using client = new Client({ endpoints: [endpoint], logger });
  client.kv.get('key').catch(() => {});
  const failure = ['debug', 'endpoint failed', expect.objectContaining({ endpoint })];
  await vi.waitFor(() => expect(logger.lines).toContainEqual(failure), { timeout: 30_000 });
});
