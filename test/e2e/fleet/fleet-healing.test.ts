/** Replicas whose data is corrupt, rolled back or superseded, and the repairs that the manual gives. */
import { exec, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  cpSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { type LogTarget, open, type Quorate } from 'quorate';
import { expect, onTestFinished, test, vi } from 'vitest';
import { eventually, Fleet, type ReplicaOptions, silent } from '../../support/fleet/fleet.ts';
import { forceNewCluster } from '../../support/fleet/force-new-cluster.ts';
import { freePorts } from '../../support/ports.ts';
import { kvctlProgram, kvdProgram } from '../../support/servers/kvd-process.ts';
import { recoveryCommands } from '../../support/storage/recovery-commands.ts';

const marker = 'MARKER'.repeat(20);

/** Returns a fleet whose `join` lists the first `listed` of its addresses. */
async function fleetOf(addresses: number, listed = addresses): Promise<Fleet> {
  const ports = await freePorts(addresses);
  return new Fleet(ports, { voters: 3, join: ports.slice(0, listed).map((port) => `127.0.0.1:${port}`) });
}

function startAll(fleet: Fleet, replicas: readonly number[], options?: ReplicaOptions): Promise<Quorate[]> {
  return Promise.all(replicas.map((i) => fleet.start(i, options)));
}

function recordingLogger(): { logger: LogTarget; logged: (text: string) => Promise<void> } {
  const lines: string[] = [];
  const warn: LogTarget['warn'] = (message, fields) =>
    void lines.push([message, ...Object.values(fields ?? {})].join(' '));
  return {
    logger: { ...silent, warn, error: warn },
    logged: (text) => vi.waitFor(() => expect(lines.join('\n')).toContain(text), eventually),
  };
}

/** Overwrites only the marker, so that it also works on a store that is in use. */
function corruptStore(dataDir: string): void {
  const file = openSync(join(dataDir, 'db'), 'r+');
  const offsets = [...readFileSync(file, 'latin1').matchAll(/MARKER/g)].map(({ index }) => index);
  for (const offset of offsets) writeSync(file, 'X', offset);
  closeSync(file);
  expect(offsets).not.toEqual([]);
}

function restore(copy: string, dataDir: string): void {
  rmSync(dataDir, { recursive: true });
  cpSync(copy, dataDir, { recursive: true });
}

/** Runs the commands of "Set-aside data" on free ports, and returns the output of the last one. */
async function readSetAside(directory: string, copy: string): Promise<string> {
  const section = readFileSync('docs/fleet-operations.md', 'utf8').split('### Set-aside data')[1]!;
  const [client, peer] = await freePorts(2);
  const [serve, read] = [...section.matchAll(/```sh\n(.*?)```/gs)].map(([, script]) =>
    script!
      .replaceAll('12379', String(client))
      .replace('12380', String(peer))
      .replace('npx --no -- kvd', `exec ${process.execPath} ${kvdProgram}`)
      .replaceAll('inspect', copy)
      .replace('DIR', directory),
  );
  const kvd = spawn('sh', ['-c', serve!], { stdio: ['ignore', 'ignore', 'pipe'] });
  onTestFinished(() => void kvd.kill('SIGKILL'));
  for await (const line of createInterface(kvd.stderr)) if (line.includes('ready to serve client requests')) break;
  return (await promisify(exec)(read!)).stdout;
}

/** Listens at `urls` until the test ends, and returns a function that counts the connections. */
async function countConnections(urls: readonly string[]): Promise<() => number> {
  let count = 0;
  for (const url of urls) {
    const server = createServer((socket) => {
      count++;
      socket.destroy();
    });
    onTestFinished(() => void server.close());
    await once(server.listen(Number(new URL(url).port), '127.0.0.1'), 'listening');
  }
  return () => count;
}

test('voters that return after a forced recovery stop, keep their data and join the recovered cluster', async () => {
  const fleet = await fleetOf(3);
  await startAll(fleet, [0, 1, 2]);
  await fleet.stop(2);
  await forceNewCluster(fleet.dataDir(2));
  await expect(fleet.start(2)).rejects.toThrow('"Abandon a recovery, or insist on it"');
  await Promise.all([fleet.stop(0), fleet.stop(1)]);
  await forceNewCluster(fleet.dataDir(2));
  await (await fleet.start(2)).text.put('order', 'paid');
  await fleet.stop(2);
  const [old, recovered] = [recordingLogger(), recordingLogger()];
  const lost = await startAll(fleet, [0, 1], { logger: old.logger, thread: true });
  await lost[0]!.text.put('order', 'open');
  const watcher = lost[0]!.watch('idle');
  const failure = watcher.next().catch((error: unknown) => error);
  await watcher.created;

  await fleet.start(2, { logger: recovered.logger });
  await old.logged('a forced recovery has superseded the cluster');
  await recovered.logged('a replica gives up data that must not serve');
  for (const db of lost) await vi.waitFor(async () => expect(await db.text.get('order')).toBe('paid'), eventually);
  expect(await failure).toMatchObject({ name: 'StoreReplacedError' });
  await fleet.settled(3);
  for (const i of [0, 1]) expect(fleet.setAside(i)).toEqual([expect.stringMatching(/Z-diverged$/)]);
});

test('a restore refuses to start next to the old voters, and starts once they are stopped', async () => {
  const fleet = await fleetOf(4);
  const kvctl = (...args: string[]): Promise<unknown> => promisify(execFile)(process.execPath, [kvctlProgram, ...args]);
  // A fleet that has grown from a standalone store has the default cluster ID, but its restore has another.
  await (await open({ dataDir: fleet.dataDir(0), logger: silent })).close();
  const [first] = await startAll(fleet, [0, 1, 2], { cluster: { join: fleet.urls.slice(0, 3) } });
  await fleet.settled(3);
  const listenClientUrls = (await freePorts(1)).map((port) => `http://127.0.0.1:${port}`);
  await fleet.start(3, { listenClientUrls });
  await first!.text.put('order', 'open');
  await first!.leave({ timeoutMs: eventually.timeout });
  await fleet.destroy(0);
  await fleet.settled(3);
  const backup = join(fleet.directory, 'backup');
  await kvctl('--endpoints', listenClientUrls[0]!, 'snapshot', 'save', backup);
  await kvctl('snapshot', 'restore', backup, '--data-dir', fleet.dataDir(0));

  await expect(fleet.start(0)).rejects.toThrow('lead to another cluster');
  await Promise.all([1, 2, 3].map((i) => fleet.stop(i)));
  // It still refuses once it has run in a fleet.
  const restored = await fleet.start(0);
  const listedUrls = async (): Promise<unknown> => (await restored.cluster.memberList()).members[0]!.peerURLs;
  await vi.waitFor(async () => expect(await listedUrls()).toEqual([fleet.urls[0]]), eventually);
  await fleet.stop(0);
  await startAll(fleet, [1, 2, 3]);
  await expect(fleet.start(0)).rejects.toThrow('lead to another cluster');
  await Promise.all([1, 2, 3].map((i) => fleet.stop(i)));
  expect(await (await fleet.start(0)).text.get('order')).toBe('open');
});

test('a voter with writes that a restored quorum lacks sets them aside, and the manual reads them', async () => {
  const fleet = await fleetOf(3);
  await startAll(fleet, [0, 1, 2]);
  await Promise.all([0, 1, 2].map((i) => fleet.stop(i)));
  for (const i of [0, 1]) cpSync(fleet.dataDir(i), fleet.dataDir(8 + i), { recursive: true });
  await (await startAll(fleet, [0, 1, 2]))[2]!.text.put('order', 'paid');
  await Promise.all([0, 1, 2].map((i) => fleet.stop(i)));
  for (const i of [0, 1]) restore(fleet.dataDir(8 + i), fleet.dataDir(i));

  const [restored] = await startAll(fleet, [0, 1]);
  expect(await (await fleet.start(2)).text.get('order')).toBeUndefined();
  const findings = async (): Promise<unknown> =>
    (await restored!.cluster.fleetStatus()).replicas.find(({ name }) => name === 'r2');
  await vi.waitFor(async () => expect(await findings()).toMatchObject({ setAside: 1, hasDiverged: true }), eventually);
  const [directory] = fleet.setAside(2) as [string];
  const kept = `${fleet.directory}/kept`;
  renameSync(directory, kept);
  await vi.waitFor(async () => expect(await findings()).toMatchObject({ setAside: 0, hasDiverged: false }), eventually);

  await Promise.all([0, 1, 2].map((i) => fleet.stop(i)));
  const connections = await countConnections(fleet.urls);
  expect([await readSetAside(kept, `${fleet.directory}/inspect`), connections()]).toEqual(['order\npaid\n', 0]);
});

test('a clone whose join lists only itself never contacts the original, even with a new learner', async () => {
  const fleet = await fleetOf(6, 3);
  const clientUrls = async (db: Quorate): Promise<string[]> =>
    (await db.cluster.memberList()).members.flatMap(({ clientURLs }) => clientURLs);
  const listenClientUrls = (await freePorts(1)).map((port) => `http://127.0.0.1:${port}`);
  const [, original] = await Promise.all([startAll(fleet, [0, 1]), fleet.start(2, { listenClientUrls })]);
  await original.text.put('order', 'open');
  expect(await clientUrls(original)).toEqual(listenClientUrls);
  await Promise.all([0, 1, 2].map((i) => fleet.stop(i)));
  for (const i of [0, 1]) cpSync(fleet.dataDir(i), fleet.dataDir(3 + i), { recursive: true });
  const connections = await countConnections(fleet.urls.slice(0, 3));

  const staging = { cluster: { join: fleet.urls.slice(3), voterGraceMs: 2_000 } };
  for (const db of await startAll(fleet, [3, 4], staging)) expect(await clientUrls(db)).toEqual([]);
  const added = await fleet.start(5, staging);
  await fleet.settled(3);
  expect([await added.text.get('order'), connections()]).toEqual(['open', 0]);
});

test('a moved voter whose join leads to no other replica says so, and keeps its seat once join is corrected', async () => {
  const fleet = await fleetOf(4, 3);
  const [, , { memberId }] = (await startAll(fleet, [0, 1, 2])) as [Quorate, Quorate, Quorate];
  await fleet.stop(2);
  const { logger, logged } = recordingLogger();
  const stop = new AbortController();

  const waiting = fleet.start(2, { at: 3, cluster: { join: [fleet.urls[3]!] }, logger, signal: stop.signal });
  await logged('add a running replica to cluster.join');
  stop.abort(new Error('still waiting'));
  await expect(waiting).rejects.toThrow('still waiting');
  expect((await fleet.start(2, { at: 3 })).memberId).toBe(memberId);
});

test('a replica with five set-aside directories takes no seat until one is deleted', async () => {
  const fleet = await fleetOf(4);
  const [first] = await startAll(fleet, [0, 1, 2], { cluster: { join: fleet.urls.slice(0, 3) } });
  for (const i of '12345') mkdirSync(join(fleet.dataDir(3), 'set-aside', `20300102T03040${i}Z`), { recursive: true });
  const { logger, logged } = recordingLogger();
  await fleet.start(3, { logger });
  await logged('takes no seat until');
  expect(await first!.cluster.fleetStatus()).toMatchObject({ spares: 0 });

  rmSync(fleet.setAside(3)[0]!, { recursive: true });
  await first!.leave({ timeoutMs: eventually.timeout });
  expect(fleet.setAside(0)).toEqual([]);
});

test('a forced copy whose join names the fleet gains none of its replicas', async () => {
  const fleet = await fleetOf(5, 4);
  await startAll(fleet, [0, 1, 2], { cluster: { join: fleet.urls.slice(0, 3) } });
  await fleet.start(3);
  await Promise.all([0, 1, 2, 3].map((i) => fleet.stop(i)));
  cpSync(fleet.dataDir(2), fleet.dataDir(4), { recursive: true });
  await forceNewCluster(fleet.dataDir(4));
  await (await fleet.start(4)).text.put('order', 'from the copy');

  const { logger, logged } = recordingLogger();
  const spare = fleet.start(3, { logger });
  await logged('may be a forced or restored copy');
  await logged(`r1 (${fleet.urls[1]})`);
  const voters = await startAll(fleet, [0, 1, 2]);
  expect(await Promise.all([...voters, await spare].map((db) => db.text.get('order')))).toEqual(
    Array(4).fill(undefined),
  );
});

test('a voter whose store becomes corrupt while it runs rebuilds it once, and gives up its seat the next time', async () => {
  const fleet = await fleetOf(3);
  const onFatal = vi.fn();
  const [db] = (await startAll(fleet, [0, 1, 2], { onFatal })) as [Quorate];
  const { memberId } = db;
  await db.text.put('k', marker);
  await vi.waitFor(() => corruptStore(fleet.dataDir(0)), eventually);

  await vi.waitFor(async () => {
    expect([await db.text.get('k'), db.memberId]).toEqual([marker, memberId]);
    expect(existsSync(join(fleet.dataDir(0), 'db.damaged'))).toBe(true);
  }, eventually);
  await vi.waitFor(() => corruptStore(fleet.dataDir(0)), eventually);

  await vi.waitFor(async () => {
    expect(await db.text.get('k')).toBe(marker);
    expect([0n, memberId]).not.toContain(db.memberId);
  }, eventually);
  expect([fleet.setAside(0).length, onFatal.mock.calls]).toEqual([1, []]);
});

test('two voters with corrupt stores keep a write that the third voter lacks', async () => {
  const fleet = await fleetOf(3);
  const [db] = await startAll(fleet, [0, 1, 2]);
  await fleet.stop(2);
  await db!.text.put('k', marker);
  await fleet.replicas.get(1)!.text.get('k');
  await Promise.all([fleet.stop(0), fleet.stop(1)]);
  for (const i of [0, 1]) corruptStore(fleet.dataDir(i));

  const [, , lagging] = await startAll(fleet, [0, 1, 2]);
  expect(await lagging!.text.get('k')).toBe(marker);
});

test('a voter that cannot rebuild its store changes nothing until a quorum runs without it', async () => {
  const fleet = await fleetOf(3);
  const [db] = await startAll(fleet, [0, 1, 2]);
  await db!.text.put('k', marker);
  await Promise.all([fleet.stop(0), fleet.stop(1)]);
  corruptStore(fleet.dataDir(0));
  cpSync(join(fleet.dataDir(0), 'db'), join(fleet.dataDir(0), 'db.damaged'));
  const store = readFileSync(join(fleet.dataDir(0), 'db'));

  const stop = new AbortController();
  const { logger, logged } = recordingLogger();
  const opening = fleet.openHandle(0, { logger, signal: stop.signal });
  await logged('row does not match its checksum');
  stop.abort(new Error('still waiting'));
  await expect(opening).rejects.toThrow('still waiting');
  expect(readFileSync(join(fleet.dataDir(0), 'db')).equals(store)).toBe(true);

  const [healed] = await startAll(fleet, [0, 1]);
  expect(await healed!.text.get('k')).toBe(marker);
});

test('two voters with unreadable stores replay no WAL, and keep every write once the manual replays one', async () => {
  const fleet = await fleetOf(3);
  const [db] = await startAll(fleet, [0, 1, 2]);
  await fleet.stop(2);
  await db!.text.put('order', 'paid');
  await Promise.all([fleet.stop(0), fleet.stop(1)]);
  // Without lmdb's meta pages, a store cannot show how far its WAL must reach.
  for (const i of [0, 1]) writeFileSync(join(fleet.dataDir(i), 'db'), Buffer.alloc(8_192), { flag: 'r+' });

  const stop = new AbortController();
  const { logger, logged } = recordingLogger();
  const opening = fleet.openHandle(0, { logger, signal: stop.signal });
  await logged('the data of this replica must not serve');
  stop.abort(new Error('still waiting'));
  await expect(opening).rejects.toThrow('still waiting');
  expect(existsSync(join(fleet.dataDir(0), 'db.damaged'))).toBe(false);

  await promisify(exec)(recoveryCommands('Replay the WAL', fleet.dataDir(0)).script);
  const healed = await startAll(fleet, [0, 1, 2]);
  expect(await Promise.all(healed.map((one) => one.text.get('order')))).toEqual(Array(3).fill('paid'));
});

test('a volume from before one member grew to three does not serve alone', async () => {
  const fleet = await fleetOf(3);
  await (await open({ dataDir: fleet.dataDir(0), logger: silent })).close();
  cpSync(fleet.dataDir(0), fleet.dataDir(9), { recursive: true });
  const [, other] = await startAll(fleet, [0, 1, 2]);
  await fleet.settled(3);
  await fleet.stop(0);
  await other!.text.put('order', 'paid');

  restore(fleet.dataDir(9), fleet.dataDir(0));
  expect(await (await fleet.start(0)).text.get('order')).toBe('paid');
});

test('a voter that has forgotten acknowledged writes gives up its seat', async () => {
  const fleet = await fleetOf(3);
  const follower = (await startAll(fleet, [0, 1, 2])).findIndex((db) => db.leader !== db.memberId);
  await fleet.stop(follower);
  cpSync(fleet.dataDir(follower), fleet.dataDir(9), { recursive: true });
  await (await fleet.start(follower)).text.put('order', 'paid');
  await fleet.stop(follower);

  restore(fleet.dataDir(9), fleet.dataDir(follower));
  const { logger, logged } = recordingLogger();
  expect(await (await fleet.start(follower, { logger })).text.get('order')).toBe('paid');
  await logged('restored from an older copy');
});
