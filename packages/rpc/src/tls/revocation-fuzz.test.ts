/** Corrupted revocation lists, the only DER that is parsed here and not by OpenSSL. */
import { generateKeyPairSync } from 'node:crypto';
import { applyEdits, edits, fuzz, fuzzing } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { writeRevocationList } from './certificate.ts';
import { bitString, DerError, DerTag, der, derValues, integer, sequence } from './der.ts';
import { revokedSerials } from './revocation.ts';

const issuer = { name: { commonName: 'ca' }, key: generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey };

/** A list with a constant in place of the random signature, so that a seed reproduces a failure. */
function listOf(serials: readonly string[]): Buffer {
  const [list] = derValues(writeRevocationList({ issuer, serials, thisUpdate: new Date(0) }, 'der'));
  const signed = derValues(list!.content).slice(0, 2);
  return sequence(...signed.map(({ tag, content }) => der(tag, content)), bitString(Buffer.alloc(8)));
}

const toPem = (list: Buffer): Buffer =>
  Buffer.from(`-----BEGIN X509 CRL-----\n${list.toString('base64')}\n-----END X509 CRL-----\n`);

const lists = [[], ['01', 'FF00'], Array.from({ length: 12 }, (_, i) => `${10 + i}`.repeat(16))].map(listOf);

test('a revocation list is rejected with DerError, or yields serial numbers', fuzzing, async () => {
  const files = [...lists, toPem(lists[1]!)];
  await fuzz(fc.tuple(fc.nat(files.length - 1), edits()), 1_000, ([index, changes]) => {
    try {
      for (const serial of revokedSerials(applyEdits(files[index]!, changes))) expect(serial).toMatch(/^[\dA-F]+$/);
    } catch (error) {
      if (!(error instanceof DerError)) throw error;
    }
  });
});

test('a truncated revocation list is rejected', () => {
  const list = lists[2]!;
  for (let length = 0; length < list.length; length++) {
    expect(() => revokedSerials(list.subarray(0, length))).toThrow(DerError);
  }
});

test.each([
  ['no issuer', [sequence()]],
  ['entries of another type', [sequence(), sequence(), der(DerTag.set, sequence(integer(Buffer.from([1]))))]],
  ['an empty serial number', [sequence(), sequence(), sequence(sequence(der(DerTag.integer)))]],
])('a revocation list with %s is rejected', (_name, fields) => {
  expect(() => revokedSerials(sequence(sequence(...fields)))).toThrow(DerError);
});

test('a revocation list may have extensions and no entries', () => {
  expect(revokedSerials(sequence(sequence(sequence(), sequence(), der(0xa0, sequence()))))).toEqual(new Set());
});
