import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Command } from '../command.ts';
import { commands } from './index.ts';

test('registers every command defined in this folder', async () => {
  const callable = new Set(commands);
  for (const one of callable) for (const inner of one.commands) callable.add(inner);
  const forgotten: string[] = [];
  for (const file of readdirSync(import.meta.dirname).filter((name) => !name.endsWith('.test.ts'))) {
    const exported: Record<string, unknown> = await import(join(import.meta.dirname, file));
    for (const [name, value] of Object.entries(exported)) {
      if (name.endsWith('Command') && !callable.has(value as Command)) forgotten.push(`${file}: ${name}`);
    }
  }
  expect(forgotten).toEqual([]);
});
