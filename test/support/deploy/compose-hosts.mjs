/**
 * Emulates `docker compose up` for three replicas of a service, with the environment variables of
 * the compose file. It then kills one replica, wipes its volume, restarts it, stops all replicas
 * and prints the results as JSON.
 *
 *   node compose-hosts.mjs PROJECT VOLUMES COMPOSE
 *
 * COMPOSE is the compose file as JSON. See container-hosts.mjs for the rest.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ContainerHosts, shell, terminate } from './container-hosts.mjs';

const [, , project, volumes, compose] = process.argv;
const { 'peer-secret': maker, ...services } = JSON.parse(compose).services;
const environments = new Map(Object.values(services).map(({ hostname, environment }) => [hostname, environment]));
const names = [...environments.keys()];
const hosts = new ContainerHosts(project, volumes);
const start = (name) => hosts.start(name, environments.get(name));

for (const name of names) hosts.create(name);
shell(maker.command.at(-1), { cwd: volumes });
const running = new Map(names.map((name) => [name, start(name)]));
await Promise.all(names.map((name) => hosts.untilHealthy(name)));

const [first, second, third] = names;
const headers = await hosts.login(first);
const edit = await hosts.request(second, '/settings/theme', { method: 'PUT', headers, body: '"dark"' });

await terminate(running.get(third), 'SIGKILL');
rmSync(join(volumes, third, 'data'), { recursive: true });
mkdirSync(join(volumes, third, 'data'));
running.set(third, start(third));
await hosts.untilHealthy(third);
const setting = await (await hosts.request(third, '/settings/theme')).json();

const exitCodes = await Promise.all([...running.values()].map((child) => terminate(child, 'SIGTERM')));
process.stdout.write(JSON.stringify({ edited: edit.status, setting, exitCodes }));
