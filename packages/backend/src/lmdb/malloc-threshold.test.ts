import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { keepFreedMemory } from './malloc-threshold.ts';

const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };

test.skipIf(header.glibcVersionRuntime === undefined)('freed memory is reused without new page faults', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const blockBytes = 16 * 1024 * 1024;
  const pageBytes = 4_096;
  const fill = async (): Promise<number> => {
    const { minorPageFault } = process.resourceUsage();
    Buffer.allocUnsafeSlow(blockBytes).fill(1);
    const faults = process.resourceUsage().minorPageFault - minorPageFault;
    collect();
    // V8 frees buffer memory in a task that runs after the collection.
    await new Promise((resolve) => setImmediate(resolve));
    collect();
    return faults;
  };
  keepFreedMemory();
  collect();
  await fill();
  await fill();
  expect(await fill()).toBeLessThan(blockBytes / pageBytes / 2);
});
