import { debugAssert } from '@quorate/base';
import { expect, test } from 'vitest';
import { Scheduler } from './scheduler.ts';

test('a violated debug assertion fails the run although its error is caught', async () => {
  const scheduler = new Scheduler();
  const caught: unknown[] = [];
  const violate = async (): Promise<void> => debugAssert(false, 'slot leaked');
  scheduler.after(1, () => void violate().catch((error: unknown) => caught.push(error)));

  await expect(scheduler.run(10)).rejects.toThrow('slot leaked');

  expect(caught).toMatchObject([{ message: 'slot leaked' }]);
});
