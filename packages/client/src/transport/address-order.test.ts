import { expect, test } from 'vitest';
import { arrangeAddresses } from './address-order.ts';
import { parseEndpoint } from './endpoint.ts';

/** Returns the order of each dial. Letters are IPv4 addresses, and digits IPv6 addresses. */
function dials(responses: readonly string[], isReconnect = false): string[] {
  const endpoint = parseEndpoint('members:2379');
  return responses.map((response) => {
    const found = [...response].map((address) => ({ address, family: /\d/.test(address) ? 6 : 4 }));
    return arrangeAddresses(endpoint, found, isReconnect)
      .map(({ address }) => address)
      .join('');
  });
}

test.each([
  ['a fixed order', ['bac', 'bac', 'bac', 'bac']],
  ['a rotation to the left', ['bca', 'cab', 'abc', 'bca']],
  ['a rotation to the right', ['bca', 'abc', 'cab', 'bca']],
])('starts each dial at the next address if the resolver returns %s', (_, responses) => {
  expect(dials(responses)).toEqual([responses[0], 'cab', 'abc', 'bca']);
});

test('keeps the preferred family first', () => {
  expect(dials(['a1b2', 'a1b2'])).toEqual(['a1b2', 'b2a1']);
});

test('continues after an address that has disappeared', () => {
  expect(dials(['bac', 'ac'])).toEqual(['bac', 'ca']);
});

test('reconnects in the order of the resolver', () => {
  expect(dials(['bac', 'bac'], true)).toEqual(['bac', 'bac']);
});

test('continues the rotation after a reconnect', () => {
  const endpoint = parseEndpoint('members:2379');
  const found = [...'abc'].map((address) => ({ address, family: 4 }));
  const firsts = [true, false, true, false].map(
    (isReconnect) => arrangeAddresses(endpoint, found, isReconnect)[0]!.address,
  );
  expect(firsts.join('')).toBe('abac');
});
