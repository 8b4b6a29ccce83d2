/**
 * Emulates `docker compose up` for three replicas of a service, without Docker. Each replica gets
 * its own hostname, address, volumes and environment variables from the compose file. The script
 * then kills one replica, wipes its volume, restarts it, stops all replicas and prints the results
 * as JSON.
 *
 *   unshare --net --mount --pid --fork --kill-child --mount-proc node compose-hosts.mjs COMPOSE PROJECT VOLUMES
 *
 * COMPOSE is the compose file as JSON, PROJECT is the service's directory, and VOLUMES is an empty
 * directory. Run it as root in new namespaces, so that everything is cleaned up when it exits.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const [, , compose, project, volumes] = process.argv;
const { 'peer-secret': maker, ...replicas } = JSON.parse(compose).services;
const names = Object.keys(replicas);
const addressOf = (name) => `10.78.0.${names.indexOf(name) + 1}`;
const shell = (script, options) =>
  execFileSync('sh', ['-ec', script], { stdio: ['ignore', 'ignore', 'inherit'], ...options });

function connect() {
  shell(`mount -t tmpfs tmpfs /run
    ip link set lo up
    ip link add lan type bridge
    ip address add 10.78.0.254/24 dev lan
    ip link set lan up`);
  for (const name of names) {
    shell(`ip netns add ${name}
      ip link add to-${name} type veth peer name eth0 netns ${name}
      ip link set to-${name} master lan up
      ip -n ${name} address add ${addressOf(name)}/24 dev eth0
      ip -n ${name} link set lo up
      ip -n ${name} link set eth0 up`);
  }
  const hosts = join(volumes, 'hosts');
  writeFileSync(hosts, ['127.0.0.1 localhost', ...names.map((name) => `${addressOf(name)} ${name}`)].join('\n'));
  shell(`mount --bind ${hosts} /etc/hosts`);
}

/** Creates a container's working directory, with `src` from the image and the rest from volumes. */
function placeOf(name) {
  const place = join(volumes, name);
  mkdirSync(join(place, 'data'), { recursive: true });
  symlinkSync(join(project, 'src'), join(place, 'src'));
  symlinkSync(join(volumes, 'secret'), join(place, 'secret'));
  return place;
}

function start(name) {
  const { hostname, environment } = replicas[name];
  const host = ['netns', 'exec', name, 'unshare', '--uts', 'sh', '-ec', 'hostname "$0"; exec "$@"', hostname];
  const env = { ...process.env, ...environment, HOST: '0.0.0.0' };
  return spawn('ip', [...host, process.execPath, 'src/main.ts'], {
    cwd: join(volumes, name),
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
}

async function end(child, signal) {
  const ended = once(child, 'exit');
  child.kill(signal);
  return (await ended)[0];
}

const ask = (name, path, options) => fetch(`http://${addressOf(name)}:8080${path}`, options);

async function untilHealthy(name) {
  while (!(await ask(name, '/health').catch(() => undefined))?.ok) await sleep(100);
}

connect();
mkdirSync(join(volumes, 'secret'));
for (const name of names) placeOf(name);
shell(maker.command.at(-1), { cwd: volumes });
const running = new Map(names.map((name) => [name, start(name)]));
await Promise.all(names.map(untilHealthy));

const [first, second, third] = names;
const login = await ask(first, '/login', {
  method: 'POST',
  headers: { 'content-type': 'application/json' },
  body: '{"user":"ada"}',
});
const headers = { 'content-type': 'application/json', cookie: login.headers.getSetCookie()[0].split(';')[0] };
const edit = await ask(second, '/settings/theme', { method: 'PUT', headers, body: '"dark"' });

await end(running.get(third), 'SIGKILL');
rmSync(join(volumes, third, 'data'), { recursive: true });
mkdirSync(join(volumes, third, 'data'));
running.set(third, start(third));
await untilHealthy(third);
const setting = await (await ask(third, '/settings/theme')).json();

const exitCodes = await Promise.all([...running.values()].map((child) => end(child, 'SIGTERM')));
process.stdout.write(JSON.stringify({ edited: edit.status, setting, exitCodes }));
