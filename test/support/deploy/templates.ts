/** Runs the projects under examples/templates against the installed package. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { root } from '../root.ts';
import { otherNodes } from '../vitest/process-pool.ts';

const source = join(root, 'examples', 'templates');

/** These install their frameworks from the registry, so only a soak test runs them. */
export const frameworkTemplates = ['nestjs', 'nextjs'] as const;
export const templates: readonly string[] = readdirSync(source).filter(
  (name) => !frameworkTemplates.some((framework) => framework === name),
);

/** A Node.js version that can run TypeScript directly, as the templates require. */
export const recentNode: string | undefined = otherNodes()[0]?.program;

/** Copies a template into the directory `app` and returns the path of the copy. */
export function copyTemplate(app: string, name: string): string {
  const copy = join(app, 'templates', name);
  cpSync(join(source, name), copy, { recursive: true });
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(copy, 'package.json'), 'utf8'));
  linkPackages(app, Object.keys({ ...dependencies, ...devDependencies }));
  return copy;
}

/** Links dependencies from this checkout instead of installing them with npm. */
export function linkPackages(app: string, names: readonly string[]): void {
  for (const name of names) {
    const link = join(app, 'node_modules', name);
    if (existsSync(link)) continue;
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(root, 'node_modules', name), link);
  }
}

/** Runs `npm test` in a template. Rejects if it fails. */
export async function testTemplate(place: string, env: NodeJS.ProcessEnv): Promise<void> {
  const path = [dirname(recentNode!), join(root, 'node_modules', '.bin'), env['PATH']].join(delimiter);
  await promisify(execFile)('npm', ['test'], { cwd: place, env: { ...env, PATH: path } });
}

/** Sends SIGTERM to a template while it waits in `open`, and returns its exit code and signal. */
export async function terminateWhileOpening(place: string, env: NodeJS.ProcessEnv): Promise<unknown[]> {
  const sockets = join(place, 'data', 'lock.tmp');
  mkdirSync(sockets, { recursive: true });
  // An owner of the directory that never serves. Its path must be short enough for an address.
  const owner = createServer((connection) => connection.destroy());
  const address = join(mkdtempSync(join(tmpdir(), 'owner-')), 'socket');
  await once(owner.listen(address), 'listening');
  symlinkSync(address, join(sockets, 'owner'));
  const child = spawn(recentNode!, ['src/main.ts'], { cwd: place, env, stdio: 'ignore' });
  try {
    const exited = once(child, 'exit');
    await Promise.race([once(owner, 'connection'), exited]);
    child.kill('SIGTERM');
    return await exited;
  } finally {
    owner.close();
    for (const path of [dirname(address), dirname(sockets)]) rmSync(path, { recursive: true });
  }
}

/** Runs a template's replicas with compose-hosts.mjs and returns its report. */
export function runReplicas(place: string): Promise<unknown> {
  const compose = JSON.stringify(parse(readFileSync(join(place, 'compose.yaml'), 'utf8'), { merge: true }));
  return runInContainers('compose-hosts.mjs', place, compose);
}

/** Runs a script that is based on container-hosts.mjs, and returns its report. */
export async function runInContainers(script: string, place: string, argument: string): Promise<unknown> {
  const volumes = mkdtempSync(join(place, 'volumes-'));
  const program = [recentNode!, join(import.meta.dirname, script), place, volumes, argument];
  const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const { stdout } = await promisify(execFile)('unshare', [...namespaces, ...program]);
  return JSON.parse(stdout);
}
