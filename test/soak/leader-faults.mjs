/**
 * Measures how a faulty leader affects clients, with kvd or etcd:
 *
 *   node test/soak/leader-faults.mjs kvd|etcd FAULT...
 *
 * | fault | effect | additional figures |
 * |---|---|---|
 * | none | nothing, for 10 s | |
 * | disk-hangs | the leader's file system freezes for 12 s | how many of 12 five-second leases, renewed through followers, were lost |
 * | stands-still | the leader's process is stopped for 12 s | the same |
 * | slow-disks | all file systems freeze for 1.2 s every 1.3 s, for 30 s | leader changes |
 * | stopped | SIGTERM to the leader, six times | failed writes by reason |
 * | moved | move-leader, 16 times | failed writes by reason |
 *
 * Every fault reports the longest write outage and the longest wait of a writer. ETCD_BIN locates
 * etcd (default: the PATH). The script needs root, to create namespaces and freezable file
 * systems.
 */
import { spawn, spawnSync } from 'node:child_process';
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Client } from 'quorate/client';

const [program, ...faults] = process.argv.slice(2);
const names = ['a', 'b', 'c'];
const leaseTtl = 5;
const endpointOf = (name) => `127.0.0.1:${23_000 + 10 * names.indexOf(name)}`;
const peerOf = (name) => `http://127.0.0.1:${23_001 + 10 * names.indexOf(name)}`;

function run(command, ...args) {
  const { status, stderr } = spawnSync(command, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`);
}

/** Starts three members, on separate file systems or on a shared one. */
class Cluster {
  #root = mkdtempSync(join(tmpdir(), 'leader-faults-'));
  #processes = new Map();
  #mounts = new Map();

  constructor(isShared) {
    for (const name of names) {
      const owner = isShared ? names[0] : name;
      const mount = join(this.#root, owner);
      if (owner === name) {
        mkdirSync(mount);
        run('truncate', '-s', '1G', `${mount}.img`);
        run('mkfs.ext4', '-q', `${mount}.img`);
        run('mount', '-o', 'loop', `${mount}.img`, mount);
      }
      this.#mounts.set(name, mount);
    }
    for (const name of names) this.start(name);
  }

  start(name) {
    const client = `http://${endpointOf(name)}`;
    const flags = {
      name,
      'data-dir': join(this.#mounts.get(name), `data-${name}`),
      'listen-client-urls': client,
      'advertise-client-urls': client,
      'listen-peer-urls': peerOf(name),
      'initial-advertise-peer-urls': peerOf(name),
      'initial-cluster': names.map((each) => `${each}=${peerOf(each)}`).join(','),
    };
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    const kvd = [process.execPath, 'dist/bin/kvd.cjs'];
    const [command, ...first] = program === 'kvd' ? kvd : [join(process.env.ETCD_BIN ?? '', 'etcd')];
    const log = openSync(join(this.#root, `${name}.log`), 'a');
    this.#processes.set(name, spawn(command, [...first, ...args], { stdio: ['ignore', log, log] }));
    closeSync(log);
  }

  signal(name, signal) {
    this.#processes.get(name).kill(signal);
  }

  async ended(name) {
    const { exitCode, signalCode } = this.#processes.get(name);
    if (exitCode === null && signalCode === null)
      await new Promise((done) => this.#processes.get(name).once('exit', done));
  }

  async freeze(name, durationMs) {
    const mount = this.#mounts.get(name);
    run('fsfreeze', '--freeze', mount);
    await pause(durationMs);
    run('fsfreeze', '--unfreeze', mount);
  }

  async close() {
    for (const name of names) this.signal(name, 'SIGKILL');
    for (const name of names) await this.ended(name);
    for (const mount of new Set(this.#mounts.values())) run('umount', mount);
    if (process.env.KEEP === undefined) rmSync(this.#root, { recursive: true });
    else console.error(this.#root);
  }
}

const client = new Client({ endpoints: names.map(endpointOf) });

/** Waits for a leader, and returns its name and term as most members report them. */
async function leader() {
  for (;;) {
    const asked = names.map((name) =>
      client.maintenance.status(endpointOf(name), { timeoutMs: 1_000 }).catch(() => {}),
    );
    const statuses = await Promise.all(asked);
    const at = statuses.findIndex((status) => status !== undefined && status.leader === status.header.memberId);
    const isKnown = statuses.filter((status) => status?.leader === statuses[at]?.leader).length > 1;
    if (at !== -1 && isKnown) return { name: names[at], term: Number(statuses[at].raftTerm), statuses };
    await pause(100);
  }
}

async function serves(name) {
  while ((await client.maintenance.status(endpointOf(name), { timeoutMs: 1_000 }).catch(() => {})) === undefined)
    await pause(100);
}

/** Starts twelve writers in a loop, spread across `endpoints`. */
class Writers {
  #clients = [];
  #isOver = false;
  #lastMs = performance.now();
  #done = [];
  longestGapMs = 0;
  longestWaitMs = 0;
  count = 0;
  failures = {};

  constructor(endpoints) {
    for (let i = 0; i < 12; i++) {
      const first = i % endpoints.length;
      const own = new Client({ endpoints: [...endpoints.slice(first), ...endpoints.slice(0, first)] });
      this.#clients.push(own);
      this.#done.push(this.#write(own, `k${i}`));
    }
  }

  async #write(own, key) {
    while (!this.#isOver) {
      const startMs = performance.now();
      try {
        await own.kv.put(key, 'x'.repeat(100), {}, { timeoutMs: 20_000 });
        this.count++;
        this.#wrote();
      } catch (error) {
        const reason = String(error.message).slice(0, 60);
        this.failures[reason] = (this.failures[reason] ?? 0) + 1;
        await pause(20);
      }
      this.longestWaitMs = Math.max(this.longestWaitMs, performance.now() - startMs);
    }
  }

  #wrote() {
    const nowMs = performance.now();
    this.longestGapMs = Math.max(this.longestGapMs, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
  }

  async end() {
    this.#wrote();
    this.#isOver = true;
    await Promise.all(this.#done);
    for (const own of this.#clients) own.close();
    const { count, failures, longestGapMs, longestWaitMs } = this;
    return {
      writes: count,
      failures,
      longestGapMs: Math.round(longestGapMs),
      longestWaitMs: Math.round(longestWaitMs),
    };
  }
}

/** Renews leases through the followers while `strike` disrupts the leader. */
async function loseLeases(cluster, strike) {
  const { name: old } = await leader();
  const followers = names.filter((name) => name !== old).map(endpointOf);
  const writers = new Writers(followers);
  const keepers = Array.from({ length: 12 }, (_, i) => new Client({ endpoints: [followers[i % 2]] }));
  const leases = await Promise.all(keepers.map((keeper) => keeper.lease.grant(leaseTtl)));
  const alive = keepers.map((keeper, i) => keeper.lease.keepAlive(leases[i].id));
  await pause(3_000);
  await strike(cluster, old);
  await pause(3_000);
  const lost = alive.filter((each) => each.lost.aborted).length;
  for (const keeper of keepers) keeper.close();
  return { leasesLost: lost, ...(await writers.end()) };
}

const stories = {
  none: async () => {
    const writers = new Writers(names.map(endpointOf));
    await pause(10_000);
    return writers.end();
  },
  'disk-hangs': (cluster) => loseLeases(cluster, (_, old) => cluster.freeze(old, 12_000)),
  'stands-still': (cluster) =>
    loseLeases(cluster, async (_, old) => {
      cluster.signal(old, 'SIGSTOP');
      await pause(12_000);
      cluster.signal(old, 'SIGCONT');
    }),
  'slow-disks': async (cluster) => {
    const { term } = await leader();
    const writers = new Writers(names.map(endpointOf));
    const endMs = performance.now() + 30_000;
    while (performance.now() < endMs) {
      await cluster.freeze(names[0], 1_200);
      await pause(100);
    }
    const figures = await writers.end();
    return { terms: (await leader()).term - term, ...figures };
  },
  stopped: async (cluster) => {
    const writers = new Writers(names.map(endpointOf));
    for (let i = 0; i < 6; i++) {
      const { name } = await leader();
      cluster.signal(name, 'SIGTERM');
      await cluster.ended(name);
      cluster.start(name);
      await serves(name);
      await pause(2_000);
    }
    return writers.end();
  },
  moved: async () => {
    const writers = new Writers(names.map(endpointOf));
    for (let i = 0; i < 16; i++) {
      const { name, statuses } = await leader();
      const heir = statuses.find((status) => status !== undefined && status.header.memberId !== status.leader);
      const own = new Client({ endpoints: [endpointOf(name)] });
      await own.maintenance.moveLeader(heir.header.memberId).catch((error) => console.error(String(error)));
      own.close();
      await pause(1_000);
    }
    return writers.end();
  },
};

if (process.env.LEADER_FAULTS_INSIDE === undefined) {
  const inside = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc', process.execPath];
  const env = { ...process.env, LEADER_FAULTS_INSIDE: '1' };
  const { status } = spawnSync('unshare', [...inside, ...process.argv.slice(1)], { stdio: 'inherit', env });
  process.exit(status ?? 1);
}
run('ip', 'link', 'set', 'lo', 'up');
for (const fault of faults) {
  const cluster = new Cluster(fault === 'slow-disks');
  try {
    await leader();
    await pause(1_000);
    console.log(program, fault, JSON.stringify(await stories[fault](cluster)));
  } finally {
    await cluster.close();
  }
}
client.close();
