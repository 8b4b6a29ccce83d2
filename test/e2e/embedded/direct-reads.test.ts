/**
 * No read of a shared directory is stale or torn while its owner is killed or paused, its readers block, its store
 * is defragmented and its disk is full. `QUORATE_SCALE=25` makes that 50 kills and 50 pauses.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { needs, scaled } from '@quorate/base/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { StoreProcess } from '../../support/embedded/store-process.ts';
import { root } from '../../support/root.ts';
import { needsMounts } from '../../support/storage/mounted-disk.ts';
import { SmallVolume } from '../../support/storage/small-volume.ts';
import { previousRelease, releasedBuild } from '../../support/upgrades/released.ts';

interface Report {
  readonly directCount: number;
  readonly isOwner: boolean;
}

const released = releasedBuild(previousRelease.commit);
const program = join(root, 'test/support/embedded/direct-reader.mjs');
const eventually = { timeout: 60_000, interval: 20 };
const timeout = 120_000 + scaled(2) * 20_000;

class Reader {
  readonly child: ChildProcess;
  readonly exited: Promise<unknown>;
  readonly library: string;
  stderr = '';

  constructor(library: string, args: readonly string[]) {
    this.library = library;
    this.child = fork(program, [library, ...args], { execArgv: [], stdio: ['ignore', 'inherit', 'pipe', 'ipc'] });
    this.child.stderr!.on('data', (text) => (this.stderr += text));
    this.exited = once(this.child, 'close');
  }

  /** Without a command, it waits until the directory is open. Rejects if the process has found a wrong read. */
  async ask(command?: 'report' | 'defragment'): Promise<Report> {
    if (command !== undefined) this.child.send(command, () => {});
    const [report] = await Promise.race([once(this.child, 'message'), this.exited.then(() => [])]);
    if (report === undefined) throw new Error(`a reader has exited: ${this.stderr}`);
    return report;
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.exited;
  }
}

/** Runs three processes, which take their library from `libraries` in turn, and every second of which has a thread. */
async function run(libraries: readonly string[], volume?: SmallVolume): Promise<void> {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-direct-'));
  const [dataDir, versionsFile] = [join(volume?.path ?? parent, 'data'), join(parent, 'versions')];
  writeFileSync(versionsFile, Buffer.alloc(12));
  const readers: Reader[] = [];
  onTestFinished(async () => {
    await Promise.all(readers.map((reader) => reader.kill()));
    rmSync(parent, { recursive: true });
  });
  let startCount = 0;
  const start = (slot: number): Promise<Report> => {
    const options = { dataDir, thread: startCount % 4 >= 2, tuning: { walSegmentBytes: 1024 * 1024 } };
    const library = libraries[startCount++ % libraries.length]!;
    readers[slot] = new Reader(library, [String(slot), versionsFile, JSON.stringify(options)]);
    return readers[slot].ask();
  };
  const reports = (): Promise<Report[]> => Promise.all(readers.map((reader) => reader.ask('report')));
  const versions = (): number[] => [0, 4, 8].map((at) => readFileSync(versionsFile).readUInt32LE(at));
  /** Waits until all processes have written, and those of this release have read directly. Returns the owner's slot. */
  const progress = async (): Promise<number> => {
    const [before, written] = [await reports(), versions()];
    let owner = -1;
    await vi.waitUntil(async () => {
      const now = await reports();
      owner = now.findIndex(({ isOwner }) => isOwner);
      const hasRead = ({ directCount }: Report, i: number): boolean =>
        i === owner ||
        [readers[i], readers[owner]].some((reader) => reader?.library !== 'quorate') ||
        directCount > before[i]!.directCount + 20;
      return owner >= 0 && now.every(hasRead) && versions().every((n, i) => n > written[i]!);
    }, eventually);
    return owner;
  };

  for (const slot of [0, 1, 2]) await start(slot);
  for (let round = 0; round < scaled(2); round++) {
    const owner = await progress();
    readers[owner]!.child.kill('SIGSTOP');
    await sleep(100 + 200 * (round % 4));
    readers[owner]!.child.kill('SIGCONT');
    await readers[round % 3]!.ask('defragment');
    await progress();
    if (volume !== undefined) {
      await volume.fill();
      await sleep(500);
      await reports();
      await volume.free();
      await progress();
    }
    await readers[owner]!.kill();
    await start(owner);
  }
  await progress();
  expect(readers.map(({ stderr }) => stderr)).toEqual(['', '', '']);
}

test('on a disk that is sometimes full', { ...needsMounts('ext4'), timeout }, async () => {
  const volume = await SmallVolume.mount('ext4');
  onTestFinished(() => volume.unmount());
  await run(['quorate'], volume);
});

test('with processes of the previous release', { ...needs('the git history', released !== undefined), timeout }, () =>
  run(['quorate', released!.library]),
);

test.runIf(process.platform === 'linux').for(['terminated', 'closed'])(
  'a worker thread that is %s does not retain the key table',
  { timeout },
  async (ending) => {
    const parent = mkdtempSync(join(tmpdir(), 'quorate-direct-'));
    onTestFinished(() => rmSync(parent, { recursive: true }));
    const [library, options] = [join(root, 'dist/quorate.js'), { dataDir: join(parent, 'data'), shared: true }];
    const owner = new StoreProcess(library, options);
    expect([await owner.opened, await owner.increment()]).toEqual(['owner', 'owner 1']);
    const source = `
      const { parentPort, workerData } = require('node:worker_threads');
      import(workerData.library).then(({ open }) => open(workerData.options)).then((db) => {
        parentPort.on('message', async (close) => parentPort.postMessage(await (close ? db.close() : db.json.get('count'))));
      });`;
    const worker = new Worker(source, { eval: true, workerData: { library, options } });
    onTestFinished(async () => void (await worker.terminate()));
    const ask = async (close: boolean): Promise<unknown> => {
      worker.postMessage(close);
      return (await once(worker, 'message'))[0];
    };
    const isMapped = (): boolean => readFileSync('/proc/self/maps', 'utf8').includes('quorate-key-table');
    await vi.waitFor(async () => expect([await ask(false), isMapped()]).toEqual([1, true]), eventually);
    expect([await owner.increment(), await ask(false)]).toEqual(['owner 2', 2]);
    await (ending === 'closed' ? ask(true) : worker.terminate());
    expect(isMapped()).toBe(false);
  },
);
