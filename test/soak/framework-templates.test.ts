/** Follows the Next.js and NestJS templates as a new user does, from the tarball, with npm and pnpm. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { type frameworkTemplates, recentNode } from '../support/deploy/templates.ts';
import { freePorts } from '../support/ports.ts';
import { waitFor } from '../support/servers/kvd-process.ts';

interface Framework {
  /** The source file of the job handler and the schedule. */
  readonly handlers: string;
  /** The files to deploy. */
  readonly output: readonly string[];
}

const frameworks: Record<(typeof frameworkTemplates)[number], Framework> = {
  nextjs: { handlers: 'src/greetings.ts', output: ['.next/standalone', 'package.json'] },
  nestjs: { handlers: 'src/greetings.service.ts', output: ['dist', 'node_modules', 'package.json'] },
};
const cases = Object.entries(frameworks).flatMap(([name, framework]) =>
  ['npm', 'pnpm'].map((manager) => ({ name, manager, ...framework })),
);

const root = fileURLToPath(new URL('../../', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'quorate-frameworks-'));
const tools = join(folder, 'tools');
const limitMs = 300_000;
const { NODE_ENV: _ofVitest, ...ownEnv } = process.env;
const env = {
  ...ownEnv,
  PATH: [dirname(recentNode ?? process.execPath), join(tools, 'node_modules', '.bin'), ownEnv['PATH']].join(delimiter),
  NEXT_TELEMETRY_DISABLED: '1',
  npm_config_audit: 'false',
  npm_config_fund: 'false',
  npm_config_prefer_offline: 'true',
  npm_config_update_notifier: 'false',
  npm_config_store_dir: join(folder, 'pnpm-store'),
};

afterAll(() => rmSync(folder, { recursive: true, force: true }));

async function run(command: string, cwd: string): Promise<string> {
  const { stdout } = await promisify(execFile)('sh', ['-ec', command], { cwd, env }).catch((error) => {
    throw new Error(`${error.message}\n${error.stdout}`);
  });
  return stdout;
}

/** A template's server. It has a process group, because package managers and watchers start children. */
async function serve(command: string, cwd: string, more: NodeJS.ProcessEnv = {}) {
  const [port] = await freePorts(1);
  const url = `http://127.0.0.1:${port}/greetings`;
  const child = spawn('sh', ['-c', command], { cwd, env: { ...env, ...more, PORT: String(port) }, detached: true });
  // The pipes close when the last process of the group has exited.
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text) => {
      output += text;
    });
  }
  const until = <T>(what: string, probe: () => Promise<T | undefined>): Promise<T> =>
    waitFor(what, limitMs, probe).catch((cause: unknown) => {
      throw new Error(`${command} logged: ${output}`, { cause });
    });
  const stop = async (signal: NodeJS.Signals): Promise<string> => {
    try {
      process.kill(-child.pid!, signal);
    } catch {
      // The group has already exited.
    }
    await closed;
    return output;
  };
  return {
    stop,
    [Symbol.asyncDispose]: async () => void (await stop('SIGKILL')),
    logs: (text: string) => until(text, async () => output.includes(text) || undefined),
    /** Waits for a summary that matches, and returns the greetings. */
    reports: (summary: RegExp) =>
      until(`a summary that matches ${summary}`, async () => {
        const body = await fetch(url)
          .then((response) => response.json())
          .catch(() => undefined);
        const state = body as { greetings: string[]; summary?: string } | undefined;
        return summary.test(state?.summary ?? '') ? state?.greetings : undefined;
      }),
    async greet(name: string): Promise<void> {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ name }) });
      if (response.status !== 202) throw new Error(`status ${response.status}: ${await response.text()}`);
    },
  };
}

describe('a framework template', needs('Node.js 24', recentNode !== undefined), () => {
  let tarball: string;

  beforeAll(async () => {
    mkdirSync(tools);
    await run('npm install --prefix . pnpm@10', tools);
    tarball = (await run(`npm pack --ignore-scripts --silent --pack-destination '${folder}'`, root)).trim();
  });

  test.concurrent.for(cases)('$name works with $manager', async ({ name, manager, handlers, output }, { expect }) => {
    const place = join(folder, `${name}-${manager}`);
    const [project, away] = [join(place, 'project'), join(place, 'away')];
    cpSync(join(root, 'examples', 'templates', name), project, { recursive: true });
    cpSync(join(folder, tarball), join(project, tarball));
    await run(`${manager} install ./quorate-*.tgz; ${manager} test`, project);

    // After an edit, only the new handlers run.
    await using development = await serve(`${manager} run dev`, project);
    await development.reports(/^0 sent$/);
    await development.greet('Ada');
    await development.reports(/^1 sent$/);
    const source = readFileSync(join(project, handlers), 'utf8');
    writeFileSync(join(project, handlers), source.replace('Hello, ', 'Welcome, ').replace(' sent`', ' delivered`'));
    await development.reports(/^1 delivered$/);
    const names = ['Bob', 'Cy', 'Di', 'Ed'];
    for (const one of names) await development.greet(one);
    expect(await development.reports(/^5 /)).toEqual(['Hello, Ada', ...names.map((one) => `Welcome, ${one}`)]);
    expect(await development.stop('SIGINT')).not.toMatch(/already declared|QuorateWarning/);

    // The output runs without the project, and finishes a running job at shutdown.
    const production = { DATA_DIR: join(place, 'data') };
    await run(`${manager} run build`, project);
    const deployed = join(place, 'deployed');
    for (const path of output) {
      mkdirSync(dirname(join(deployed, path)), { recursive: true });
      await run(`cp -a '${path}' '${join(deployed, path)}'`, project);
    }
    const files = await run("find . -name '*-thread.js' -o -name '*.wal'", deployed);
    for (const file of ['member-thread.js', 'list-thread.js']) expect(files).toContain(`/quorate/dist/${file}\n`);
    expect(files).not.toMatch(/\.wal$/m);
    renameSync(project, away);
    const { start } = JSON.parse(readFileSync(join(deployed, 'package.json'), 'utf8')).scripts;
    await using first = await serve(start, deployed, production);
    await first.reports(/^0 delivered$/);
    await first.greet('Flo');
    await first.logs('greeting Flo');
    expect(await first.stop('SIGTERM')).toContain('greeted Flo');
    expect(readdirSync(production.DATA_DIR)).not.toContain('lock');
    renameSync(away, project);

    // The data survives the next build.
    await run(`${manager} run build`, project);
    await using second = await serve(`${manager} start`, project, production);
    expect(await second.reports(/^1 delivered$/)).toEqual(['Welcome, Flo']);
    expect(await second.stop('SIGTERM')).not.toContain('greeting Flo');
  });
});
