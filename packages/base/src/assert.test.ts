import { expect, onTestFinished, test, vi } from 'vitest';
import { enableDebugAsserts } from './assert.ts';

test('a debug assertion throws only while it is enabled, and tells the listener first', async () => {
  // The test setup has enabled the assertions.
  vi.stubGlobal(Symbol.for('quorate.debugAssert'), undefined);
  onTestFinished(() => void vi.unstubAllGlobals());
  // The published package has another copy of the module.
  const path = './assert.ts?published';
  const { debugAssert }: typeof import('./assert.ts') = await import(path);
  const violate = (): void => debugAssert(false, 'slot leaked');
  const messages: string[] = [];

  expect(violate).not.toThrow();
  const disable = enableDebugAsserts(({ message }) => messages.push(message));
  debugAssert(true, 'holds');
  expect(violate).toThrow('slot leaked');
  disable();
  expect(violate).not.toThrow();

  expect(messages).toEqual(['slot leaked']);
});
