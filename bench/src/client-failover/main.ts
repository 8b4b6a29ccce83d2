/**
 * Measures how long clients take to leave a member that is isolated, frozen or killed. Each fault
 * strikes a new cluster of three members, while every kind of caller runs through every kind of
 * address, with its own client on the faulty member.
 *
 *   npm run bench -- client-failover [--checkout ../baseline] [--faults isolated,frozen,killed] [--leader]
 *
 * --checkout names another built checkout, whose client and kvd are measured. The faulty member is a
 * follower, unless --leader is set. A fault takes about a minute.
 */
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { freePorts } from '@quorate/base/testing';
import { IsolatableCluster } from '@quorate/test/isolatable-cluster';
import { isHealthy } from '@quorate/test/launcher';
import { choose } from '../common/choose.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { Addresses, addressKinds, memberHosts } from './addresses.ts';
import { type Caller, callerKinds, type Library, startCaller } from './callers.ts';
import { formatRecoveries, observedMs, type Recovery, recoveryMsOf, tickMs } from './report.ts';

const { values } = parseArgs({
  options: {
    checkout: { type: 'string', default: root },
    faults: { type: 'string', default: 'isolated,frozen,killed' },
    leader: { type: 'boolean', default: false },
    output: { type: 'string', default: resultsDirectory },
  },
});
const faults = ['isolated', 'frozen', 'killed'] as const;
/** The time that a Kubernetes Service takes with the default readiness probe. */
const ejectAfterMs = 30_000;
/** Longer than the backoff of an endpoint, so that a client has connected to all of them. */
const warmUpMs = 5_000;

const checkout = resolve(values.checkout);
const load = (path: string): Promise<object> => import(pathToFileURL(join(checkout, 'dist', path)).href);
const library = { ...(await load('client.js')), ...(await load('parts/queue.js')) } as Library;

async function measure(fault: (typeof faults)[number]): Promise<Recovery[]> {
  const [namePort] = await freePorts(1);
  const cluster = await IsolatableCluster.start({
    program: join(checkout, 'dist', 'bin', 'kvd.cjs'),
    clientUrls: memberHosts.map((host) => `http://${host}:${namePort}`),
  });
  const resources: { close(): void }[] = [];
  try {
    const members = await cluster.followersFirst();
    if (values.leader) members.reverse();
    const victim = members[0]!;
    const healthy = members.slice(1).map(({ endpoint }) => endpoint);
    const hosts = members.map((member) => memberHosts[cluster.members.indexOf(member)]!);
    const addresses = new Addresses({ victim: victim.endpoint, healthy, hosts, namePort: namePort! });
    const direct = new library.Client({ endpoints: healthy });
    resources.push(addresses, direct);
    const victimId = (await direct.maintenance.status(victim.endpoint)).header!.memberId;

    const cases: { address: string; kind: string; caller: Caller }[] = [];
    for (const address of addressKinds) {
      for (const kind of callerKinds) {
        const db = new library.Client({ endpoints: await addresses.endpointsOf(address) });
        resources.push(db);
        const caller = await startCaller(kind, { library, db, direct, name: `${kind} through ${address}` });
        const { header } = await db.kv.get('any');
        if (header.memberId !== victimId) throw new Error(`${kind} through ${address} started on the wrong member`);
        cases.push({ address, kind, caller });
      }
    }
    addresses.openHealthyMembers();
    const runFor = async (durationMs: number): Promise<void> => {
      for (const endMs = performance.now() + durationMs; performance.now() < endMs; await sleep(tickMs))
        for (const { caller } of cases) caller.tick();
    };
    await runFor(warmUpMs);
    await Promise.all(healthy.map(assertNoWatches));

    addresses.offerAll();
    const faultMs = performance.now();
    if (fault === 'isolated') cluster.isolate(victim);
    else victim.signal(fault === 'frozen' ? 'SIGSTOP' : 'SIGKILL');
    await runFor(ejectAfterMs);
    addresses.ejectVictim();
    await runFor(observedMs - ejectAfterMs);
    if (await isHealthy(victim.endpoint)) throw new Error(`the ${fault} member is still healthy`);
    return cases.map(({ address, kind, caller: { operations, errors, isLockHeld } }) => {
      const since = operations.map(({ startedMs, doneMs }) => ({
        startedMs: startedMs - faultMs,
        doneMs: doneMs - faultMs,
      }));
      return {
        fault,
        address,
        caller: kind,
        recoveryMs: recoveryMsOf(since),
        isLockHeld,
        errors: [...errors],
        operations: since,
      };
    });
  } finally {
    for (const resource of resources.reverse()) resource.close();
    await cluster.close();
  }
}

async function assertNoWatches(endpoint: string): Promise<void> {
  const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
  if (!/^etcd_debugging_mvcc_watcher_total 0$/m.test(metrics)) throw new Error('a watch is not on the faulty member');
}

const rows: Recovery[] = [];
for (const fault of choose('fault', values.faults, faults)) rows.push(...(await measure(fault)));
process.stdout.write(`${formatRecoveries(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);
