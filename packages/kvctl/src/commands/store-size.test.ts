import { defaultQuotaBytes } from '@quorate/quota';
import { expect, test } from 'vitest';
import { storeSizeText } from './store-size.ts';

test('reports only the size of a store that fits in the default quota', () => {
  expect(storeSizeText(defaultQuotaBytes - 4096)).toBe('The new store uses 2.1 GB (2147479552 bytes)\n');
});

test('names the flag to raise for a larger store', () => {
  expect(storeSizeText(3e9)).toMatch(
    /^The new store uses 3.0 GB \(3000000000 bytes\)\nWarning: .* 2147483648 bytes\. .* --quota-backend-bytes .*\n$/,
  );
});
