/** Runs the code of docs/job-patterns.md under the crashes and races that its examples do not show. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { scaled } from '@quorate/base/testing';
import { open } from 'quorate';
import { Client, type ValueSpace } from 'quorate/client';
import { Queue } from 'quorate/queue';
import { transformSync } from 'rolldown/utils';
import { describe, expect, onTestFinished, test } from 'vitest';
import { runModule } from '../../support/cli/kvctl.ts';
import { leaderOf } from '../../support/cluster/storm.ts';
import { killServers, ServerProcess, waitFor } from '../../support/launcher.ts';
import { root } from '../../support/root.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

type Role = 'producer' | 'worker';

/** A line of the journal that all processes append to. */
interface Entry {
  /** `added` and `unknown` are the outcomes of a call of `add`. */
  readonly kind: 'added' | 'unknown' | 'ran' | 'opened';
  /** The user and the producer, whose events `n` counts. */
  readonly stream: string;
  readonly n: number;
  readonly token: number;
  readonly pid: number;
}

interface Store {
  /** An expression that opens the store in a child process. */
  readonly opening: string;
  /** Opens the store in this process, once the children have done so. */
  connect(): Promise<ValueSpace>;
  /** Kills and restarts the process that serves writes. */
  crash(application: Application): Promise<void>;
}

const eventsPerKill = 30;
const waitMs = 120_000;

/** Returns, as JavaScript, the paragraphs of the page's code that start with the given texts. */
function pageCode(...starts: string[]): string {
  const paragraphs = readFileSync(join(root, 'docs', 'job-patterns.md'), 'utf8').split('\n\n');
  const found = starts.map((start) => paragraphs.find((paragraph) => paragraph.startsWith(start)));
  expect(found).not.toContain(undefined);
  return transformSync('page.ts', found.join('\n')).code;
}

function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-patterns-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Wraps the page's code. Its `Queue` gets options that shorten recovery, and its output goes to the journal. */
function programOf(role: Role, opening: string, journal: string): string {
  const produce = `
    ${pageCode('function add(')}
    for (const user of ['ada', 'ada/0', 'bob', 'eve']) void (async () => {
      for (let n = 0; ; n++) {
        const event = { stream: user + ' ' + pid, n };
        note(await add(user, event).then(() => 'added', () => 'unknown'), event);
        // Short lists make additions race with the completion of a list's job.
        while ((await db.json.count('events/' + encodeURIComponent(user) + '/').catch(() => 9)) > 3) await sleep(100);
        await sleep(Math.random() * 150);
      }
    })();`;
  return `
    import { AsyncLocalStorage } from 'node:async_hooks';
    import { appendFileSync } from 'node:fs';
    import { pid } from 'node:process';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { atomically, Client, open } from 'quorate';
    import { Queue as BaseQueue } from 'quorate/queue';
    const note = (kind, fields) =>
      appendFileSync(${JSON.stringify(journal)}, JSON.stringify({ kind, pid, ...fields }) + '\\n');
    const currentJob = new AsyncLocalStorage();
    const console = { log: (event) => note('ran', { ...event, token: currentJob.getStore().token }) };
    class Queue extends BaseQueue {
      constructor(db, name) {
        super(db, name, { defaultJobOptions: { attempts: 1000, backoffMs: 20 } });
      }
      work(handler) {
        const delayed = async (job) => {
          await sleep(Math.random() * 20);
          return currentJob.run(job, handler, job);
        };
        return super.work(delayed, { concurrency: 3, ttl: 2 });
      }
    }
    process.once('disconnect', () => process.exit());
    const db = ${opening};
    process.on('message', () => process.send(db.isOwner));
    note('opened');
    ${pageCode('const events =')}
    ${role === 'worker' ? pageCode('const worker = events.') : produce}`;
}

/** The producer and worker processes of the per-key pattern. */
class Application {
  readonly #directory: string = temporaryDirectory();
  readonly #journal: string = join(this.#directory, 'journal');
  readonly #opening: string;
  readonly #processes = new Map<ServerProcess, Role>();

  constructor(opening: string) {
    this.#opening = opening;
    writeFileSync(this.#journal, '');
    onTestFinished(() => killServers([...this.#processes.keys()]));
  }

  processes(role: Role): ServerProcess[] {
    return [...this.#processes.keys()].filter((one) => this.#processes.get(one) === role);
  }

  entries(kind: Entry['kind']): Entry[] {
    const lines = readFileSync(this.#journal, 'utf8').split('\n').slice(0, -1);
    return lines.map((line): Entry => JSON.parse(line)).filter((entry) => entry.kind === kind);
  }

  async start(role: Role): Promise<void> {
    const command = [process.execPath, '--input-type=module', '-e', programOf(role, this.#opening, this.#journal)];
    const started = new ServerProcess(command, join(this.#directory, 'log'), { cwd: root, ipc: true });
    this.#processes.set(started, role);
    const hasOpened = async () => this.entries('opened').some(({ pid }) => pid === started.pid) || undefined;
    await started.waitFor(`the startup of a ${role}`, waitMs, hasOpened);
  }

  async kill(victim: ServerProcess): Promise<void> {
    expect(await victim.kill(), victim.log()).toBe('SIGKILL');
    this.#processes.delete(victim);
  }

  async restart(victim: ServerProcess): Promise<void> {
    const role = this.#processes.get(victim)!;
    await this.kill(victim);
    await this.start(role);
  }

  /** Returns the process that owns a shared directory. */
  owner(): Promise<ServerProcess> {
    return waitFor('an owner', waitMs, async () => {
      for (const one of this.#processes.keys())
        if (await new Promise((resolve) => one.child.once('message', resolve).send('isOwner'))) return one;
      return undefined;
    });
  }
}

async function expectOrderedDelivery(store: Store): Promise<void> {
  const application = new Application(store.opening);
  for (const role of ['worker', 'worker', 'producer', 'producer'] as const) await application.start(role);
  const progress = async (): Promise<void> => {
    const count = application.entries('ran').length + eventsPerKill;
    await waitFor(`${count} runs`, waitMs, async () => application.entries('ran').length >= count || undefined);
  };
  const faults = [
    () => application.restart(application.processes('worker')[0]!),
    () => store.crash(application),
    () => application.restart(application.processes('producer')[0]!),
  ];
  for (let i = 0; i < scaled(faults.length); i++) {
    await progress();
    await faults[i % faults.length]!();
  }
  await progress();
  for (const producer of application.processes('producer')) await application.kill(producer);

  const db = await store.connect();
  const isDrained = async () => (await db.json.count('events/').catch(() => undefined)) === 0 || undefined;
  await waitFor('empty lists', waitMs, isDrained);
  expect(await new Queue(db, 'events').counts()).toMatchObject({ dead: 0 });

  const [added, ran] = [application.entries('added'), application.entries('ran')];
  expect(added.length).toBeGreaterThan(eventsPerKill);
  for (const stream of new Set(added.map((entry) => entry.stream))) {
    const numbers = (entries: Entry[]): number[] => entries.filter((one) => one.stream === stream).map(({ n }) => n);
    const acknowledged = new Set(numbers(added));
    // An addition without a response may commit at any later time, or never.
    const order = (runs: Entry[]): number[] => numbers(runs).filter((n) => acknowledged.has(n));
    expect([...new Set(order(ran))], stream).toEqual([...acknowledged]);
    // A worker that has lost its job may run it late, but with a token that fences it off.
    const fenced = order(ran.toSorted((a, b) => a.token - b.token));
    expect(fenced, stream).toEqual(fenced.toSorted((a, b) => a - b));
  }
  const repeated = ran.length - new Set(ran.map(({ stream, n }) => `${stream} ${n}`)).size;
  const counts = { added: added.length, unknown: application.entries('unknown').length, ran: ran.length, repeated };
  console.log(`${scaled(faults.length)} kills: ${JSON.stringify(counts)}`);
}

function remoteStore(endpoints: string[], crash: Store['crash']): Store {
  const client = new Client({ endpoints });
  onTestFinished(() => client.close());
  return { opening: `new Client(${JSON.stringify({ endpoints })})`, connect: async () => client, crash };
}

describe('one job at a time per key loses no event and keeps the order, although processes are killed', () => {
  test('in a shared directory', async () => {
    const options = { dataDir: temporaryDirectory(), shared: true };
    await expectOrderedDelivery({
      opening: `await open(${JSON.stringify(options)})`,
      async connect() {
        const db = await open(options);
        onTestFinished(() => db.close());
        return db;
      },
      crash: async (application) => application.restart(await application.owner()),
    });
  });

  test('on three kvd members', async () => {
    const cluster = await KvdCluster.start(3);
    onTestFinished(() => cluster.close());
    const crash = async (): Promise<void> => {
      const leader = await leaderOf(cluster);
      await leader.kill('SIGKILL');
      leader.start();
      await cluster.healthy();
    };
    await expectOrderedDelivery(remoteStore(cluster.endpoints, crash));
  });

  test('on etcd', needsEtcd, async () => {
    const etcd = await EtcdProcess.start({ installation: etcdsToCompare().at(-1)! });
    onTestFinished(() => etcd.stop());
    await expectOrderedDelivery(remoteStore([etcd.endpoint], () => etcd.kill().then(() => etcd.up())));
  });
});

test('one job at a time per key drains a store that its events have filled', async () => {
  const { stdout, code } = await runModule(`
    import { setTimeout as sleep } from 'node:timers/promises';
    import { atomically, open } from 'quorate';
    import { Queue } from 'quorate/queue';
    const db = await open({ inMemory: true, tuning: { quotaBackendBytes: 2 ** 20 } });
    let [added, ran] = [0, 0];
    const console = { log: () => ran++ };
    ${pageCode('const events =', 'function add(')}
    const fill = async (write) => {
      while (await write().then(() => true, (error) => error.code !== 'noSpace' && Promise.reject(error)));
    };
    await fill(() => add('user ' + (added % 3), 'x'.repeat(30_000)).then(() => added++));
    await fill(() => db.text.put('other/' + Math.random(), 'x'.repeat(1_000)));
    ${pageCode('const worker = events.')}
    while ((await db.json.count('events/')) > 0) await sleep(20);
    process.stdout.write(JSON.stringify({ hadEvents: added > 10, missed: added - ran }), () => process.exit());
  `);
  expect({ stdout, code }).toEqual({ stdout: '{"hadEvents":true,"missed":0}', code: 0 });
});

test('one job at a time per key does not slow down after failures of earlier events', async () => {
  const { stdout, code } = await runModule(`
    import { setTimeout as sleep } from 'node:timers/promises';
    import { atomically, open } from 'quorate';
    import { Queue } from 'quorate/queue';
    const db = await open({ inMemory: true });
    const [failed, ran, delays] = [new Set(), [], new Set()];
    const log = (event) => {
      if (failed.has(event)) return ran.push(event);
      failed.add(event);
      throw new Error('unavailable');
    };
    const console = { log, error() {} };
    ${pageCode('const events =', 'function add(')}
    // Records each delay instead of waiting for it.
    const work = events.work.bind(events);
    events.work = (handler) =>
      work((job) => handler({ ...job, snooze: (delayMs) => (delays.add(delayMs), job.snooze(0)) }));
    for (let n = 0; n < 30; n++) await add('ada', n);
    ${pageCode('const worker = events.')}
    while ((await db.json.count('events/')) > 0) await sleep(20);
    process.stdout.write(JSON.stringify({ ran, delays: [...delays] }), () => process.exit());
  `);
  expect({ ...JSON.parse(stdout), code }).toEqual({ ran: [...Array(30).keys()], delays: [1_000, 0], code: 0 });
});

test('stored schedules follow rapid changes during a run, survive an invalid one, and leave nothing behind', async () => {
  const { stdout, stderr, code } = await runModule(`
    import { once, EventEmitter } from 'node:events';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { open } from 'quorate';
    import { removeSchedule, schedule } from 'quorate/scheduler';
    const db = await open({ inMemory: true });
    const signals = new EventEmitter();
    const running = once(signals, 'running');
    const remind = () => signals.emit('running') && once(signals, 'finish');
    await db.text.putAll([['reminder:ada', '* * * * * *'], ['reminder:bob', 'sometimes']]);
    ${pageCode('const schedules =')}
    await running;
    for (const cron of ['0 1 1 1 *', '0 2 1 1 *']) await db.text.put('reminder:ada', cron);
    await crons.sync();
    console.log([...schedules].map(([name, { next }]) => name + ' ' + next.getUTCHours()).join());
    await db.text.deletePrefix('reminder:');
    await crons.sync();
    // The first removal must find the run unfinished.
    await sleep(300);
    signals.emit('finish');
    while ((await db.text.count('')) > 0) await sleep(20);
    console.log(schedules.size);
    process.exit();
  `);
  expect({ stdout, code }).toEqual({ stdout: 'reminder:ada 2\n0\n', code: 0 });
  expect(stderr.match(/^\S*(?:Error|Warning).*/gm)).toEqual([expect.stringContaining('sometimes')]);
});
