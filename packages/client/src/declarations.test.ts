/** Applications compile the declarations with their own TypeScript, which may be as old as 5.2. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

test('declarations use no type introduced in TypeScript 5.6', () => {
  const packages = join(import.meta.dirname, '..', '..');
  const names = ['client', 'standby'].flatMap((name) =>
    readdirSync(join(packages, name, 'src'), { recursive: true, encoding: 'utf8' }).map((file) =>
      join(name, 'src', file),
    ),
  );
  for (const name of names) {
    if (!name.endsWith('.ts') || name.endsWith('.test.ts')) continue;
    const source = readFileSync(join(packages, name), 'utf8');
    expect(source, name).not.toMatch(/\b(?:Map|Set)Iterator<|AsyncIterableIterator<[^>]*,/);
  }
});
