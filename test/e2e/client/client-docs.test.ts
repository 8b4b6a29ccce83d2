/**
 * Runs the examples of the manual's library pages. Each must print what its comments say, and its
 * process must exit on its own.
 */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atomically, Client, open } from 'quorate';
import { transformSync } from 'rolldown/utils';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runModule } from '../../support/cli/kvctl.ts';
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

const [embeddedSetup, ...keyValue] = examplesOf('key-value-api.md', 'js|ts');
const connecting = keyValue.find(({ name }) => name === 'Connecting')!;
const others = keyValue.filter((example) => example !== connecting);
const recipes = [
  'job-queue.md',
  'scheduler.md',
  'locks.md',
  'pubsub.md',
  'rate-limiter-cache-and-sessions.md',
  'job-patterns.md',
  'collections.md',
].flatMap((page) => examplesOf(page, 'js|ts').map(({ name, code }) => ({ name: `${page}: ${name}`, code })));
const [opening] = examplesOf('embedding.md');
const modeling = examplesOf('data-modeling.md', 'js|ts');
/** Pages on which each example is a complete program. */
const programs = [
  'fixed-clusters.md',

  'monitoring.md',
  'serve-other-clients.md',
  'run-on-one-host.md',
  'unit-testing.md',
].flatMap((page) => examplesOf(page).map(({ code }, i) => ({ name: `${page} (${i + 1})`, code })));

const openLine = "const db = await open({ dataDir: 'data' });\n";
const closeLine = 'await db.close();\n';

/** Adds the lines that open and close `db`, unless the example has them. */
function completed({ name, code }: Example): Example {
  if (code.includes(openLine)) return { name, code };
  return { name, code: `import { open } from 'quorate';\n${openLine}${code}${closeLine}` };
}

const recipeModules = readdirSync(join(root, 'packages', 'recipes', 'src'))
  .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts'))
  .map((file) => `from 'quorate/${file.slice(0, -3)}'`);

test.each([...recipeModules, '.withLock(', 'new Election(', 'new StandbyGroup('])(
  'the first example with %s opens a store, shows its output and closes the store',
  (use) => {
    const { code } = [...recipes, ...programs].find((example) => example.code.includes(use))!;
    expect(code.replaceAll(/^(?:import .*)?\n/gm, '')).toMatch(/^const db = await open\(/);
    expect(promised(code)).not.toEqual([]);
    expect(code).toContain(closeLine);
  },
);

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

  async function expectPromised(program: string): Promise<void> {
    const endpoints = cluster.endpoints.map((endpoint) => `'${endpoint}'`).join(', ');
    const served = program.replaceAll('3000', String((await freePorts(1))[0]));
    const connected = served.replace(/endpoints: \[.*\]/, `endpoints: [${endpoints}]`);
    const { stdout, stderr, code: exitCode } = await runModule(transformSync('example.ts', connected).code);
    expect(stderr).toBe('');
    expect(stdout.trimEnd().split('\n')).toEqual(promised(program));
    expect(exitCode).toBe(0);
  }

  test('docs/key-value-api.md shows both setups, and each other example shows its output', () => {
    expect(embeddedSetup.code).toContain('await open({');
    expect(connecting.code).toContain('new Client({');
    expect(others.length).toBeGreaterThanOrEqual(11);
    for (const { code, name } of others) expect(promised(code), name).not.toEqual([]);
  });

  test.each(others)('docs/key-value-api.md: $name', ({ code }) =>
    expectPromised(`${connecting.code}${code}${closeLine}`),
  );

  test.each(recipes.map(completed))('docs/$name', ({ code }) => {
    const connectLine = /^const db = .*\n/m.exec(connecting.code)![0];
    return expectPromised(`import { Client } from 'quorate/client';\n${code.replace(openLine, connectLine)}`);
  });
});

/** Joins the examples that continue `setup` into one program. */
function programOf(name: string, setup: Example, examples: readonly Example[]): Example {
  return { name, code: `${setup.code}${examples.map(({ code }) => `{\n${code}}\n`).join('')}await db.close();\n` };
}

const embedding = programOf('embedding.md', opening, []);
const embeddedKeyValue = programOf('key-value-api.md on an embedded member', embeddedSetup, others);
/** The test of the installation runs the README's first program. */
const readme = { name: '../README.md', code: examplesOf('../README.md')[1]!.code };

const shownFile = /'(\w+\.(?:db|jsonl))'/g;

const dataModeling = {
  name: 'data-modeling.md',
  code: `${modeling.map(({ code }) => code).join('')}await db.close();\n`,
};

const standalone = [embedding, embeddedKeyValue, readme, dataModeling, ...programs, ...recipes.map(completed)];

test.each(standalone)('docs/$name prints the documented output', async ({ code }) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-embedding-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const shownPort = /(?<=127\.0\.0\.1:|listen\()\d+/g;
  const shownPorts = [...new Set(code.match(shownPort))];
  const ports = await freePorts(shownPorts.length);
  const secretFile = join(directory, 'peer-secret');
  writeFileSync(secretFile, randomBytes(32).toString('base64'));
  const placed = code
    .replace("'peer-secret'", JSON.stringify(secretFile))
    .replaceAll(/dataDir: (['`])/g, `dataDir: $1${directory}/`)
    .replaceAll(shownFile, `'${directory}/$1'`)
    .replaceAll(shownPort, (port) => String(ports[shownPorts.indexOf(port)]));
  const { stdout, stderr, code: exitCode } = await runModule(transformSync('example.ts', placed).code);
  expect(stderr).toBe('');
  expect(stdout.split('\n').slice(0, -1)).toEqual(promised(code));
  expect(exitCode).toBe(0);
});

test('after the erasure in docs/data-modeling.md, no file contains the data', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-erasure-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const onDisk = dataModeling.code
    .replace('inMemory: true', `dataDir: '${directory}/data'`)
    .replaceAll(shownFile, `'${directory}/$1'`);
  expect(await runModule(transformSync('example.ts', onDisk).code)).toMatchObject({ code: 0, stderr: '' });

  const placesOf = (text: string): string[] => {
    const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' });
    const files = paths.filter((path) => statSync(join(directory, path)).isFile());
    const found = files.filter((path) => readFileSync(join(directory, path)).includes(text));
    return [...new Set(found.map((path) => path.split('/')[0]!))].sort();
  };
  expect(placesOf('@example.com')).toEqual([]);
  expect(placesOf('Lovelace')).toEqual(['data']);
});

test('the table of common errors has the text of each mistake', async () => {
  const page = readFileSync(join(root, 'docs', 'errors.md'), 'utf8');
  const table = page.split('## Common errors')[1]!.split('\n#')[0]!;
  const texts = [...table.matchAll(/^\| (`.*?`) \|/gm)].flatMap(([, cell]) => cell!.slice(1, -1).split('`, `'));
  const db = await open({ inMemory: true });
  const client = new Client({ endpoints: [`127.0.0.1:${(await freePorts(1))[0]}`] });
  onTestFinished(() => client.close());
  const keys = Array.from({ length: 10_001 }, (_, i) => `key/${i}`);
  await db.text.putAll(keys.map((key) => [key, 'value']));
  await db.compact();
  const mistakes = [
    () => client.text.get('key', { timeoutMs: 200 }),
    () => db.text.put('key', 'x'.repeat(2_000_000)),
    () => atomically(db, ({ text }) => keys.map((key) => text.delete(key))),
    () => atomically(db, async ({ text }) => text.put('count', String((await text.map('key/')).size))),
    () => db.kv.get('key', { revision: 1 }),
    () => db.close().then(() => db.text.get('key')),
  ];
  const listed = expect.toSatisfy((message: string) => texts.some((text) => message.includes(text)));
  for (const mistake of mistakes) await expect(mistake()).rejects.toMatchObject({ message: listed });
});

test('the examples compile as strict TypeScript', () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-examples-'));
  try {
    symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    const pages = {
      'client.ts': [connecting, ...others],
      'client-embedded.ts': [embeddedKeyValue],

      'data-modeling.ts': [dataModeling],
      'embedding.ts': [embedding],
      ...Object.fromEntries(
        [...programs, ...recipes.map(completed)].map((program, i) => [`program-${i}.ts`, [program]]),
      ),
    };
    for (const [file, [first, ...more]] of Object.entries(pages)) {
      const text = `${first!.code}${more.map(({ code }) => `{\n${code}}\n`).join('')}`;
      writeFileSync(join(directory, file), text);
    }

    const options = '--noEmit --strict --skipLibCheck --module nodenext --target es2023 --lib es2023 --types node';
    const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
    const args = [compiler, ...options.split(' '), ...Object.keys(pages)];
    const { stdout, status } = spawnSync(process.execPath, args, { cwd: directory, encoding: 'utf8' });
    expect([stdout, status]).toEqual(['', 0]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
