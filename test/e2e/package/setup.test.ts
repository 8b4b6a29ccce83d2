/**
 * Tests what each command installs in a checkout. It runs npm offline, with our scripts and settings,
 * in a repository that has one tiny dependency for each kind of workspace.
 */
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { findProgram, needs } from '@quorate/base/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../../support/root.ts';

const folder = mkdtempSync(join(tmpdir(), 'quorate-setup-'));
const source = join(folder, 'source');
const { scripts, workspaces } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const product = ['compiler', 'library'];
const all = [...product, 'tool'];
const env = {
  ...process.env,
  npm_config_audit: 'false',
  npm_config_cache: join(folder, 'cache'),
  npm_config_offline: 'true',
  npm_config_update_notifier: 'false',
};

beforeAll(async () => {
  for (const name of all) write(folder, `${name}/package.json`, { name, version: '1.0.0' });
  await run(folder, 'npm', 'pack', ...all.map((name) => `./${name}`));
  const on = (name: string) => ({ [name]: `file:${join(folder, `${name}-1.0.0.tgz`)}` });
  const withoutVitest = { ...scripts, test: scripts.test.replace(/ && vitest .*/, '') };
  const manifest = {
    name: 'product',
    version: '1.0.0',
    scripts: withoutVitest,
    workspaces,
    devDependencies: on('compiler'),
  };
  write(source, 'package.json', manifest);
  write(source, 'packages/base/package.json', { name: '@quorate/base', dependencies: on('library') });
  write(source, 'test/package.json', { name: '@quorate/test', devDependencies: on('tool') });
  write(source, 'scripts/start.mjs', '');
  // Records what is installed at the time of the build.
  const build = `import fs from 'node:fs';
    const names = ${JSON.stringify(all)}.filter((name) => fs.existsSync('node_modules/' + name));
    fs.writeFileSync('built-with.json', JSON.stringify(names));`;
  write(source, 'scripts/build.mjs', build);
  for (const path of ['.npmrc', 'scripts/setup.mjs']) cpSync(join(root, path), join(source, path));
  await run(source, 'npm', 'install', '--package-lock-only', '--ignore-scripts');
});
afterAll(() => rmSync(folder, { recursive: true }));

test('npm start installs only the product, npm test the rest, and no later command reinstalls', async () => {
  const checkout = checkOut('commands');
  await run(checkout, 'npm', 'start');
  expect(installedIn(checkout)).toEqual(product);
  expect(await run(checkout, 'npm', 'pack')).not.toContain('installing');

  await run(checkout, 'npm', 'test', '--ignore-scripts');
  expect(installedIn(checkout)).toEqual(all);
  expect(await run(checkout, 'npm', 'start')).not.toContain('installing');
  expect(await run(checkout, 'npm', 'run', 'setup')).not.toContain('installing');
  expect(installedIn(checkout)).toEqual(all);
});

test('an outdated package is replaced, and the tools stay installed', async () => {
  const checkout = checkOut('outdated');
  await run(checkout, 'npm', 'run', 'setup');
  write(checkout, 'node_modules/library/package.json', { name: 'library', version: '0.9.0' });
  await run(checkout, 'npm', 'pack');
  expect(readJson(checkout, 'node_modules/library/package.json')).toMatchObject({ version: '1.0.0' });
  expect(installedIn(checkout)).toEqual(all);
});

// npm clones with `git submodule`, which is a shell script.
const canClone = ['git', 'sed'].every((name) => findProgram(name) !== undefined);

test('an installation from git builds without the tools', needs('git', canClone), async () => {
  const checkout = checkOut('repository');
  await run(checkout, 'git', 'init');
  await run(checkout, 'git', 'add', '.');
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgSign=false'];
  await run(checkout, 'git', ...settings.flatMap((setting) => ['-c', setting]), 'commit', '-m', 'test');
  const app = join(folder, 'app');
  write(app, 'package.json', {});
  await run(app, 'npm', 'install', `git+${pathToFileURL(checkout)}`);
  expect(readJson(app, 'node_modules/product/built-with.json')).toEqual(product);
});

test('every other script installs the tools first', () => {
  const installsTools = (name: string): boolean =>
    [scripts[`pre${name}`] ?? '', scripts[name]].some((command: string) => {
      const delegate = /^npm run ([\w:]+) (?:--|&&) /.exec(command)?.[1];
      if (delegate !== undefined && delegate in scripts) return installsTools(delegate);
      return /^node scripts\/setup\.mjs(?! --product-only)/.test(command);
    });
  expect(Object.keys(scripts).filter((name) => !installsTools(name))).toEqual(['prepare', 'prestart', 'start']);
});

function checkOut(name: string): string {
  cpSync(source, join(folder, name), { recursive: true });
  return join(folder, name);
}

function installedIn(checkout: string): string[] {
  return all.filter((name) => existsSync(join(checkout, 'node_modules', name)));
}

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(program, args, { cwd, env });
  return stdout + stderr;
}

function readJson(directory: string, path: string): unknown {
  return JSON.parse(readFileSync(join(directory, path), 'utf8'));
}

function write(directory: string, path: string, content: string | object): void {
  mkdirSync(dirname(join(directory, path)), { recursive: true });
  writeFileSync(join(directory, path), typeof content === 'string' ? content : JSON.stringify(content));
}
