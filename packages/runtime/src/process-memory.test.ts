import { expect, test } from 'vitest';
import { collectGarbage } from './process-memory.ts';

test('runs a full collection, which alone finalizes objects', async () => {
  const finalized: string[] = [];
  const registry = new FinalizationRegistry<string>((name) => finalized.push(name));
  registry.register({}, 'garbage');
  // The test runner's heap can exceed the size up to which it collects.
  collectGarbage(0);
  await expect.poll(() => [registry, finalized], { timeout: 15_000 }).toEqual([registry, ['garbage']]);
});
