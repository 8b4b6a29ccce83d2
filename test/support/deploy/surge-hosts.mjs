/**
 * Emulates a Kubernetes Deployment of the Fastify template with `maxSurge: 1` and ephemeral disks.
 * It rolls out several times under writes, and prints the results as JSON. As in Kubernetes, the
 * next pod starts while the previous one is still terminating.
 *
 *   node surge-hosts.mjs PROJECT VOLUMES ROLLOUTS
 *
 * See container-hosts.mjs for the other arguments.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ContainerHosts, terminate } from './container-hosts.mjs';

const [, , project, volumes, rollouts] = process.argv;
const graceMs = 30_000;
const hosts = new ContainerHosts(project, volumes);
const children = new Map();
/** The pods that receive requests. */
const ready = [];
const acknowledged = [];
const exitCodes = [];
let failedWrites = 0;
let isDeploying = true;

async function addPods(names) {
  for (const name of names) hosts.create(name);
  for (const name of names) children.set(name, hosts.start(name, { REPLICAS: 'peers' }));
  await Promise.all(names.map((name) => hosts.untilHealthy(name)));
  ready.push(...names);
}

async function deletePod(name) {
  const child = children.get(name);
  // One request is always in flight when the signal arrives.
  const body = ReadableStream.from(slowly('1', '0'));
  hosts.request(name, '/settings/last', { method: 'PUT', headers, body, duplex: 'half' }).catch(() => failedWrites++);
  await sleep(100);
  const kill = setTimeout(() => child.kill('SIGKILL'), graceMs);
  exitCodes.push(await terminate(child, 'SIGTERM'));
  clearTimeout(kill);
  hosts.delete(name);
}

async function* slowly(first, rest) {
  yield Buffer.from(first);
  await sleep(500);
  yield Buffer.from(rest);
}

async function write() {
  for (let i = 0; isDeploying; i++, await sleep(20)) {
    const options = { method: 'PUT', headers, body: String(i) };
    const response = await hosts.request(ready[i % ready.length], `/settings/s${i}`, options).catch(() => undefined);
    if (response?.status === 204) acknowledged.push(i);
    else failedWrites++;
  }
}

writeFileSync(join(volumes, 'secret', 'peers'), 'a'.repeat(32), { mode: 0o600 });
await addPods(['v0-0', 'v0-1', 'v0-2']);
const headers = await hosts.login(ready[0]);
const writing = write();
const exits = [];
for (let version = 1; version <= Number(rollouts); version++) {
  for (const i of [0, 1, 2]) {
    await addPods([`v${version}-${i}`]);
    exits.push(deletePod(ready.shift()));
  }
}
await Promise.all(exits);
isDeploying = false;
await writing;

const lost = [];
for (const i of acknowledged) {
  const response = await hosts.request(ready[i % ready.length], `/settings/s${i}`);
  if ((await response.json()).value !== i) lost.push(i);
}
await Promise.all(ready.map((name) => terminate(children.get(name), 'SIGTERM')));
process.stdout.write(JSON.stringify({ acknowledged: acknowledged.length, failedWrites, lost, exitCodes }));
