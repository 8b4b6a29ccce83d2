/**
 * packages/rpc/src/h2/CONFORMANCE.md against the tests it names: every one exists, every requirement has
 * an id of its own, and a test or a reason.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

/** One table row, split into columns. */
const rows: readonly string[][] = read('packages/rpc/src/h2/CONFORMANCE.md')
  .split('\n')
  .filter((line) => /^\| (?!---)/.test(line))
  .map((line) => line.slice(2, -2).split(' | '));

const files = new Map(
  rows.filter(([, path]) => /^`\S+\.test\.ts`$/.test(path ?? '')).map(([name, path]) => [name!, path!.slice(1, -1)]),
);
const requirements = rows.filter(([id]) => /^H?[0-9A-C]+(?:\.\d+)*-\d+$/.test(id ?? ''));

/** Returns the test titles in a file, and the first words of the rows that fill their %s. */
class TestNames {
  readonly #titles: readonly string[];
  readonly #text: string;

  constructor(path: string) {
    this.#text = read(path);
    const title = /(?:\btest|\))\(\s*(?:'((?:[^'\\\n]|\\.)+)'|"([^"\n]+)")\s*,/g;
    this.#titles = [...this.#text.matchAll(title)].map((match) => (match[1] ?? match[2]!).replaceAll("\\'", "'"));
  }

  has(name: string): boolean {
    return this.#titles.some((title) => {
      const pattern = title.split(/%[sd]|\$\w+/).map((part) => part.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'));
      const match = new RegExp(`^${pattern.join('(.*)')}$`).exec(name);
      return match?.slice(1).every((filled) => this.#isInRow(filled)) ?? false;
    });
  }

  #isInRow(text: string): boolean {
    return [`'${text.replaceAll("'", "\\'")}'`, `"${text}"`].some((literal) => {
      const before = this.#text.split(literal).slice(0, -1);
      return before.some((part) => /[[,:]\s*$/.test(part));
    });
  }
}

const namesByFile = new Map([...files].map(([name, path]) => [name, new TestNames(path)]));

/** Parses the tests in the last column, written as `file name: test title`. */
function testsOf(cell: string): string[] {
  return [...cell.matchAll(/`([^`]+)`/g)].map((match) => match[1]!);
}

describe('packages/rpc/src/h2/CONFORMANCE.md', () => {
  test('has the sections of both documents', () => {
    expect(requirements.length).toBeGreaterThan(130);
    expect(files.size).toBeGreaterThan(10);
  });

  test('gives every requirement a unique id', () => {
    const ids = requirements.map(([id]) => id);
    expect(ids.filter((id, i) => ids.indexOf(id) !== i)).toEqual([]);
  });

  test('gives a test or a reason for every requirement', () => {
    const isCovered = (cell: string): boolean =>
      testsOf(cell).length > 0 || /^(?:does not apply|not tested): ./.test(cell);
    expect(requirements.filter(([, , cell]) => !isCovered(cell ?? '')).map(([id]) => id)).toEqual([]);
  });

  test('names only tests that exist', () => {
    const missing = requirements.flatMap(([id, , cell]) =>
      /^(?:does not apply|not tested)/.test(cell!)
        ? []
        : testsOf(cell!)
            .filter((found) => {
              const [file = '', ...name] = found.split(': ');
              return namesByFile.get(file)?.has(name.join(': ')) !== true;
            })
            .map((found) => `${id}: ${found}`),
    );
    expect(missing).toEqual([]);
  });

  test('detects a missing test', () => {
    const names = namesByFile.get('conformance')!;
    expect(names.has('DATA on stream 0 is a connection error')).toBe(true);
    expect(names.has('DATA on stream 9 is a connection error')).toBe(false);
    expect(names.has('the server begins with PING')).toBe(false);
  });
});
