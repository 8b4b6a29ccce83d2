import { readFileSync } from 'node:fs';
import {
  Authentication,
  type Codec,
  CompactionRequest,
  InternalRaftRequest,
  MemberRecord,
  PutRequest,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { type Feature, isAtLeast, newFields, release, versionFor } from './features.ts';
import { logFieldsOf050, logKindsOf050 } from './testing/log-fields.ts';

test('compares versions numerically and treats a missing version as 0.1.0', () => {
  expect(isAtLeast('0.10.0', '0.9.3')).toBe(true);
  expect(isAtLeast('1.0.0', '0.9.3')).toBe(true);
  expect(isAtLeast('0.9.3', '0.9.3')).toBe(true);
  expect(isAtLeast('0.9.2', '0.9.3')).toBe(false);
  expect(isAtLeast('', '0.1.0')).toBe(true);
  expect(isAtLeast('', '0.1.1')).toBe(false);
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

test('auth requests require 0.3.0, and key requests do not', () => {
  const needs = (fields: Partial<InternalRaftRequest>): string | undefined =>
    versionFor(InternalRaftRequest.create(fields), release.features);
  expect(needs({ authRoleAdd: { name: 'r' } })).toBe('0.3.0');
  expect(needs({ authenticate: Authentication.create() })).toBe('0.3.0');
  expect(needs({ put: PutRequest.create() })).toBeUndefined();
});

test('every request kind added after 0.1.0 declares its version', () => {
  const ofFirstVersion = [
    ...['range', 'put', 'deleteRange', 'txn', 'compaction', 'leaseGrant', 'leaseRevoke', 'leaseCheckpoint', 'alarm'],
    ...['clusterVersionSet', 'memberAttributesSet', 'downgradeInfoSet'],
  ];
  const withoutVersion = InternalRaftRequest.fields
    .filter(({ property }) => property !== 'header' && !ofFirstVersion.includes(property))
    .filter(({ property, message }) => {
      const request = InternalRaftRequest.create({ [property]: message!().create() });
      return versionFor(request, release.features) === undefined;
    })
    .map(({ property }) => property);
  expect(withoutVersion).toEqual([]);
});

test('request kinds added after 0.5.0 declare a version above 0.5.0', () => {
  const later = InternalRaftRequest.fields.filter(({ property }) => !logKindsOf050.includes(property));
  for (const { property, message } of later) {
    const since = versionFor(InternalRaftRequest.create({ [property]: message!().create() }), release.features);
    expect(isAtLeast('0.5.0', since ?? '0.1.0'), property).toBe(false);
  }
});

test('every log field added after 0.5.0 declares its version', () => {
  const later = [...loggedMessages()].flatMap(({ name, fields }) => {
    // A new message inherits the version of its request kind.
    const known = logFieldsOf050[name]?.split(' ');
    // The request ID is the only field of a request that is neither its header nor a kind.
    if (name === InternalRaftRequest.name) return [`${name}.request_id`];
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
