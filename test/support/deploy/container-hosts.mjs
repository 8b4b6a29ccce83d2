/**
 * Emulates containers without Docker. Each has its own hostname, address and volumes, and runs a
 * template's `src/main.ts`. The importing script must run as root in new namespaces, so that
 * everything is cleaned up when it exits:
 *
 *   unshare --net --mount --pid --fork --kill-child --mount-proc node SCRIPT
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

export const shell = (script, options) =>
  execFileSync('sh', ['-ec', script], { stdio: ['ignore', 'ignore', 'inherit'], ...options });

export class ContainerHosts {
  #project;
  #volumes;
  /** The addresses of the containers that exist, by name. */
  #addresses = new Map();
  #count = 0;

  /** `project` is the service's directory, and `volumes` is an empty directory. */
  constructor(project, volumes) {
    this.#project = project;
    this.#volumes = volumes;
    mkdirSync(join(volumes, 'secret'));
    this.#publish();
    shell(`mount -t tmpfs tmpfs /run
      ip link set lo up
      ip link add lan type bridge
      ip address add 10.78.0.254/24 dev lan
      ip link set lan up
      mount --bind ${join(volumes, 'hosts')} /etc/hosts`);
  }

  /** Creates a container with an empty data volume. The name `peers` resolves to all containers. */
  create(name) {
    const address = `10.78.0.${++this.#count}`;
    shell(`ip netns add ${name}
      ip link add to-${name} type veth peer name eth0 netns ${name}
      ip link set to-${name} master lan up
      ip -n ${name} address add ${address}/24 dev eth0
      ip -n ${name} link set lo up
      ip -n ${name} link set eth0 up`);
    this.#addresses.set(name, address);
    this.#publish();
    const place = join(this.#volumes, name);
    mkdirSync(join(place, 'data'), { recursive: true });
    symlinkSync(join(this.#project, 'src'), join(place, 'src'));
    symlinkSync(join(this.#volumes, 'secret'), join(place, 'secret'));
  }

  /** Deletes a stopped container with its volume and its address. */
  delete(name) {
    this.#addresses.delete(name);
    this.#publish();
    shell(`ip netns delete ${name}`);
    rmSync(join(this.#volumes, name), { recursive: true });
  }

  start(name, environment) {
    const host = ['netns', 'exec', name, 'unshare', '--uts', 'sh', '-ec', 'hostname "$0"; exec "$@"', name];
    return spawn('ip', [...host, process.execPath, 'src/main.ts'], {
      cwd: join(this.#volumes, name),
      env: { ...process.env, ...environment, HOST: '0.0.0.0' },
      stdio: ['ignore', 'ignore', 'inherit'],
    });
  }

  request(name, path, options) {
    return fetch(`http://${this.#addresses.get(name)}:8080${path}`, options);
  }

  async untilHealthy(name) {
    while (!(await this.request(name, '/health').catch(() => undefined))?.ok) await sleep(100);
  }

  /** Logs in to the Fastify template, and returns the headers for further requests. */
  async login(name) {
    const json = { 'content-type': 'application/json' };
    const { headers } = await this.request(name, '/login', { method: 'POST', headers: json, body: '{"user":"ada"}' });
    return { ...json, cookie: headers.getSetCookie()[0].split(';')[0] };
  }

  #publish() {
    const lines = [...this.#addresses].flatMap(([name, address]) => [`${address} ${name}`, `${address} peers`]);
    // The file is mounted, so it is overwritten in place. A fixed size keeps readers from seeing it
    // empty.
    const text = `${['127.0.0.1 localhost', ...lines].join('\n')}\n`.padEnd(1_024, '\n');
    writeFileSync(join(this.#volumes, 'hosts'), text, { flag: this.#count === 0 ? 'w' : 'r+' });
  }
}

/** Sends a signal, and resolves with the exit code. */
export async function terminate(child, signal) {
  const exited = once(child, 'exit');
  child.kill(signal);
  return (await exited)[0];
}
