import { expect, test, vi } from 'vitest';
import { collectGarbage } from './collect-garbage.ts';

vi.mock('node:v8', () => ({ getHeapStatistics: () => ({ used_heap_size: 0 }) }));

test('runs a full collection, which alone finalizes objects', async () => {
  const finalized: string[] = [];
  const registry = new FinalizationRegistry<string>((name) => finalized.push(name));
  registry.register({}, 'garbage');
  collectGarbage();
  await expect.poll(() => [registry, finalized], { timeout: 15_000 }).toEqual([registry, ['garbage']]);
});
