/**
 * Runs the examples of the manual's library pages. Each must print what its comments say, and its
 * process must exit on its own.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { transformSync } from 'rolldown/utils';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctl, runModule } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

interface Example {
  readonly name: string;
  readonly code: string;
}

/** Returns the code blocks of a page, named after their headings. */
function examplesOf(page: string, languages = 'js'): [Example, ...Example[]] {
  const sections = readFileSync(join(root, 'docs', page), 'utf8').split(/^## /m);
  const blocks = new RegExp(`^\`{3}(?:${languages})\\n(.*?)^\`{3}$`, 'gms');
  return sections.flatMap((section) =>
    [...section.matchAll(blocks)].map((block, i) => ({
      name: `${section.split('\n')[0]!}${i === 0 ? '' : ` (${i + 1})`}`,
      code: block[1]!,
    })),
  ) as [Example, ...Example[]];
}

const [embeddedSetup, ...keyValue] = examplesOf('client.md');
const connecting = keyValue.find(({ name }) => name === 'Connecting')!;
const others = keyValue.filter((example) => example !== connecting);
const [locksSetup, ...locks] = examplesOf('locks.md');
const [choosing, ...recipes] = examplesOf('recipes.md');
const [queueSetup, ...queue] = examplesOf('queue.md');
const [schedulerSetup, ...scheduler] = examplesOf('scheduler.md');
const parts = [...scheduler, ...recipes, ...queue];
const [opening, ...embedded] = examplesOf('embedding.md');
const modeling = examplesOf('data-modeling.md', 'js|ts');
/** Pages on which each example is a complete program. */
const programs = [
  'clusters.md',
  'history.md',
  'monitoring.md',
  'pubsub.md',
  'serving.md',
  'shared-directory.md',
  'unit-testing.md',
].flatMap((page) => examplesOf(page).map(({ code }, i) => ({ name: `${page} (${i + 1})`, code })));

/** Returns the expected output: comments after print statements, and comments on their own line. */
function promised(code: string): string[] {
  return [...code.matchAll(/(?:console\.log\(.*\),?;?|resolve\)\);|^) *\/\/ (.+)$/gm)].map((match) => match[1]!);
}

describe('with a cluster', () => {
  let cluster: KvdCluster;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1);
  });
  afterAll(async () => {
    await cluster?.close();
  });

  async function expectPromised({ code: first }: Example, { code }: Example, end: string): Promise<void> {
    const endpoints = cluster.endpoints.map((endpoint) => `'${endpoint}'`).join(', ');
    const connected = first.replace(/endpoints: \[.*\]/, `endpoints: [${endpoints}]`);
    const served = code.replaceAll('3000', String((await freePorts(1))[0]));
    const { stdout, stderr, code: exitCode } = await runModule(`${connected}\n${served}\n${end}\n`);
    expect(stderr).toBe('');
    expect(stdout.trimEnd().split('\n')).toEqual(promised(code));
    expect(exitCode).toBe(0);
  }

  test('docs/client.md shows both setups, and each other example shows its output', () => {
    expect(embeddedSetup.code).toContain('await open({');
    expect(connecting.code).toContain('new Client({');
    expect(others.length).toBeGreaterThanOrEqual(11);
    for (const { code, name } of others) expect(promised(code), name).not.toEqual([]);
  });

  test.each(others)('docs/client.md: $name', (example) => expectPromised(connecting, example, 'db.close();'));

  test.each(locks)('docs/locks.md: $name', (example) => expectPromised(locksSetup, example, 'client.close();'));

  test('the manual has an example of every published recipe', () => {
    const files = readdirSync(join(root, 'packages', 'recipes', 'src')).filter((name) => /^[^.]+\.ts$/.test(name));
    const code = [...parts, ...programs].map((part) => part.code).join('');
    expect(files.filter((name) => !code.includes(`from 'quorate/${name.slice(0, -3)}'`))).toEqual([]);
  });

  test.each(recipes)('docs/recipes.md: $name', (example) => expectPromised(choosing, example, 'db.close();'));

  test.each(scheduler)('docs/scheduler.md: $name', (example) => expectPromised(schedulerSetup, example, 'db.close();'));

  test.each(queue)('docs/queue.md: $name', (example) => expectPromised(queueSetup, example, 'db.close();'));
});

/** Joins the examples that continue `setup` into one program. */
function programOf(name: string, setup: Example, examples: readonly Example[]): Example {
  return { name, code: `${setup.code}${examples.map(({ code }) => `{\n${code}}\n`).join('')}await db.close();\n` };
}

const embedding = programOf('embedding.md', opening, embedded);
const embeddedKeyValue = programOf('client.md on an embedded member', embeddedSetup, others);
/** The test of the installation runs the README's first program. */
const readme = { name: '../README.md', code: examplesOf('../README.md')[1]!.code };

const shownFile = /'(\w+\.(?:db|jsonl))'/g;

const dataModeling = {
  name: 'data-modeling.md',
  code: `${modeling.map(({ code }) => code).join('')}await db.close();\n`,
};

const standalone = [embedding, embeddedKeyValue, readme, dataModeling, ...programs];

test.each(standalone)('docs/$name prints the documented output', async ({ code }) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-embedding-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const shownPorts = [...new Set(code.match(/(?<=127\.0\.0\.1:)\d+/g))];
  const ports = await freePorts(shownPorts.length);
  const placed = code
    .replaceAll(/dataDir: (['`])/g, `dataDir: $1${directory}/`)
    .replaceAll(shownFile, `'${directory}/$1'`)
    .replaceAll(/(?<=127\.0\.0\.1:)\d+/g, (port) => String(ports[shownPorts.indexOf(port)]));
  const { stdout, stderr, code: exitCode } = await runModule(transformSync('example.ts', placed).code);
  // One example fills its store.
  const warnings = stderr.split('\n').filter((line) => line !== '' && !line.startsWith('(Use `node'));
  // On a busy host, the member may also report that it is still full or has recovered.
  const full =
    /^\(node:\d+\) QuorateWarning: (?:store is running out of space|the store is full|alarm raised|.* \(NOSPACE\))/;
  for (const line of warnings) expect(line).toMatch(full);
  expect(stdout.split('\n').slice(0, -1)).toEqual(promised(code));
  expect(exitCode).toBe(0);
});

test('after the erasure in docs/data-modeling.md, no remaining file contains the data', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-erasure-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const onDisk = dataModeling.code
    .replace('inMemory: true', `dataDir: '${directory}/data'`)
    .replaceAll(shownFile, `'${directory}/$1'`);
  expect(await runModule(transformSync('example.ts', onDisk).code)).toMatchObject({ code: 0, stderr: '' });
  const page = readFileSync(join(root, 'docs', 'data-modeling.md'), 'utf8');
  const restore = /(?<=^npx --no -- kvctl ).*/m.exec(page)![0].split(' ');
  const args = restore.map((word) => (['clean.db', 'data-new'].includes(word) ? join(directory, word) : word));
  expect(await runKvctl(args)).toMatchObject({ code: 0 });

  const placesOf = (text: string): string[] => {
    const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' });
    const files = paths.filter((path) => statSync(join(directory, path)).isFile());
    const found = files.filter((path) => readFileSync(join(directory, path)).includes(text));
    return [...new Set(found.map((path) => path.split('/')[0]!))].sort();
  };
  expect(placesOf('@example.com')).toEqual(['data']);
  expect(placesOf('Lovelace')).toEqual(['clean.db', 'data', 'data-new']);
});

test('the examples compile as strict TypeScript', () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-examples-'));
  try {
    symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    const pages = {
      'client.ts': [connecting, ...others],
      'client-embedded.ts': [embeddedKeyValue],
      'locks.ts': [locksSetup, ...locks],
      'data-modeling.ts': [dataModeling],
      'embedding.ts': [opening, ...embedded],
      ...Object.fromEntries(programs.map((program, i) => [`program-${i}.ts`, [program]])),
    };
    for (const [file, [first, ...more]] of Object.entries(pages)) {
      const text = `${first!.code}${more.map(({ code }) => `{\n${code}}\n`).join('')}`;
      writeFileSync(join(directory, file), text);
    }
    const partFiles = parts.map(({ code }, i) => {
      writeFileSync(join(directory, `part-${i}.ts`), `${choosing.code}${code}`);
      return `part-${i}.ts`;
    });
    const options = '--noEmit --strict --skipLibCheck --module nodenext --target es2023 --lib es2023 --types node';
    const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
    const args = [compiler, ...options.split(' '), ...Object.keys(pages), ...partFiles];
    const { stdout, status } = spawnSync(process.execPath, args, { cwd: directory, encoding: 'utf8' });
    expect([stdout, status]).toEqual(['', 0]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
