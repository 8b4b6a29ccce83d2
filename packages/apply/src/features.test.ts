import { readFileSync } from 'node:fs';
import { type Codec, CompactionRequest, InternalRaftRequest, MemberRecord } from '@quorate/proto';
import { expect, test } from 'vitest';
import {
  baselineVersion,
  type Feature,
  isAtLeast,
  newFields,
  oldestPeerVersion,
  release,
  versionFor,
} from './features.ts';
import { oldestLogFields, oldestRequestFields } from './testing/log-fields.ts';

test('compares versions numerically and treats a missing version as 0.1.0', () => {
  expect(isAtLeast('0.10.0', '0.9.3')).toBe(true);
  expect(isAtLeast('1.0.0', '0.9.3')).toBe(true);
  expect(isAtLeast('0.9.3', '0.9.3')).toBe(true);
  expect(isAtLeast('0.9.2', '0.9.3')).toBe(false);
  expect(isAtLeast('', '0.1.0')).toBe(true);
  expect(isAtLeast('', '0.1.1')).toBe(false);
});

test('the oldest peer can open a store with the baseline version', () => {
  expect(isAtLeast(oldestPeerVersion, baselineVersion)).toBe(true);
});

test('a request requires the highest version among the features it uses', () => {
  const since = (version: string, revision: number): Feature => ({
    name: `compaction beyond ${revision}`,
    since: version,
    isIn: ({ compaction }) => compaction !== undefined && compaction.revision > revision,
  });
  const features = [since('0.2.0', 1), since('0.10.0', 3), since('0.9.0', 2)];
  const needs = (revision: number): string | undefined =>
    versionFor(InternalRaftRequest.create({ compaction: CompactionRequest.create({ revision }) }), features);
  expect([1, 2, 3, 4].map(needs)).toEqual([undefined, '0.2.0', '0.9.0', '0.10.0']);
});

test('a request kind declares a version exactly if the baseline version does not know it', () => {
  for (const { property, message } of InternalRaftRequest.fields) {
    const since = versionFor(InternalRaftRequest.create({ [property]: message!().create() }), release.features);
    expect(isAtLeast(baselineVersion, since ?? baselineVersion), property).toBe(oldestRequestFields.includes(property));
  }
});

test('every log field that the baseline version does not know declares its version', () => {
  const later = [...loggedMessages()].flatMap(({ name, fields }) => {
    // A new message inherits the version of its request kind.
    const known = oldestLogFields[name]?.split(' ');
    return known === undefined
      ? []
      : fields.filter((one) => !known.includes(one.name)).map((one) => `${name}.${one.name}`);
  });
  expect(later.sort()).toEqual(Object.keys(newFields).sort());
});

/** The log contains these messages and all messages nested in them. */
function loggedMessages(): Set<Codec<unknown>> {
  const found = new Set([InternalRaftRequest, MemberRecord] as unknown[] as Codec<unknown>[]);
  for (const { fields } of found) for (const { message } of fields) if (message !== undefined) found.add(message());
  return found;
}

test('the release version matches the package, and no feature requires a later one', () => {
  const manifest = readFileSync(new URL('../../../package.json', import.meta.url), 'utf8');
  expect(release.version).toBe((JSON.parse(manifest) as { version: string }).version);
  for (const { name, since } of release.features) expect(isAtLeast(release.version, since), name).toBe(true);
});
