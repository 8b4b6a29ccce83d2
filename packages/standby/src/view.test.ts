import { expect, test } from 'vitest';
import { GroupKeys } from './keys.ts';
import { GroupView } from './view.ts';

const keys = new GroupKeys('g');

test.each([
  ['was vacant', false],
  ['had a holder whose lease was about to expire', true],
])('waits for the holder of a term that a reload skipped, if the role %s', (_, wasHeld) => {
  const view = new GroupView(keys);
  const put = (key: string, name: string, revision: number, nowMs: number): void => {
    const [value, revisions] = [JSON.stringify({ name }), { createRevision: revision, modRevision: revision }];
    view.put({ key: Buffer.from(key), value: Buffer.from(value), lease: 1n, ...revisions }, nowMs);
  };
  put(keys.active(0), 'b', 10, 0);
  put(keys.last(0), 'b', 10, 0);
  for (const receivedMs of [100, 300]) view.slot(0).holder!.seen.observe({ receivedMs, ttl: 0, grantedTTL: 10 });
  if (!wasHeld) view.delete(keys.active(0), 11, 1_000);

  // The lease of c was revoked just after it acquired the role.
  put(keys.last(0), 'c', 20, 60_000);
  if (wasHeld) view.delete(keys.active(0), 21, 60_000);

  expect(view.freeFromMs(0, 'a')).toBe(70_000);
});

test.each([
  ['does not prolong the wait for a vacant role', 2, 11_000],
  ['can hide a term that a reload skipped', 3, 19_000],
])("an operator's assignment %s", (_, version, freeFromMs) => {
  const view = new GroupView(keys);
  const put = (key: string, record: object, version: number, nowMs: number): void => {
    const value = JSON.stringify(record);
    view.put({ key, value, lease: 1n, createRevision: 10, modRevision: 10 * version, version }, nowMs);
  };
  put(keys.active(0), { name: 'b' }, 1, 0);
  put(keys.last(0), { name: 'b' }, 1, 0);
  view.delete(keys.active(0), 11, 1_000);

  put(keys.last(0), { name: 'b', to: 'a', ordered: true }, version, 9_000);

  expect(view.freeFromMs(0, 'a')).toBe(freeFromMs);
});

test.each([
  ['follow it in the first load', false, 5, 61_000],
  ['follow it in the first load, and are newer', false, 20, 61_000],
  ['follow it in a reload', true, 5, 61_000],
  ['changed after it acquired the role', true, 20, 11_000],
])('waits for the TTL of a revoked holder if the settings %s', (_, isLoaded, settingsRevision, freeFromMs) => {
  const view = new GroupView(keys);
  const put = (key: string, record: object, revision: number): void =>
    view.put({ key, value: JSON.stringify(record), lease: 1n, createRevision: revision, modRevision: revision }, 0);
  if (isLoaded) view.loaded(0);
  put(keys.active(0), { name: 'b' }, 10);
  put(keys.last(0), { name: 'b' }, 10);
  put(keys.settings, { failoverDelay: 60 }, settingsRevision);
  view.loaded(0);

  view.delete(keys.active(0), 21, 1_000);

  expect(view.freeFromMs(0, 'a')).toBe(freeFromMs);
});

test.each([
  [60, 61_000],
  [2, 11_000],
])('assumes the longer TTL if a reload skipped a change of the failover delay to %i s', (failoverDelay, freeFromMs) => {
  const view = new GroupView(keys);
  const put = (key: string, record: object, modRevision: number, lease: bigint): void =>
    view.put({ key, value: JSON.stringify(record), lease, createRevision: 10, modRevision }, 0);
  view.loaded(0);
  put(keys.active(0), { name: 'b' }, 10, 1n);
  put(keys.last(0), { name: 'b' }, 10, 0n);
  put(keys.active(0), { name: 'b' }, 21, 2n);
  put(keys.settings, { failoverDelay }, 20, 0n);

  view.delete(keys.active(0), 22, 1_000);

  expect(view.freeFromMs(0, 'a')).toBe(freeFromMs);
});

test.each([
  ['a holder', true, false],
  ['a holder, and an operator then assigns the role', true, true],
  ['only the record of a holder that did not release the role', false, false],
])("keeps the grace period if the group's keys are deleted with %s", (_, isHeld, isAssigned) => {
  const view = new GroupView(keys);
  const put = (key: string, record: object, revision: number, nowMs: number): void =>
    view.put({ key, value: JSON.stringify(record), lease: 1n, createRevision: revision, modRevision: revision }, nowMs);
  if (isHeld) put(keys.active(0), { name: 'b' }, 10, 1_000);
  put(keys.last(0), { name: 'b' }, 10, 1_000);
  put(keys.settings, { failoverDelay: 60 }, 5, 1_000);
  view.loaded(1_000);

  for (const key of [...(isHeld ? [keys.active(0)] : []), keys.last(0), keys.settings]) view.delete(key, 11, 1_000);
  if (isAssigned) put(keys.last(0), { to: 'a', ordered: true }, 12, 2_000);

  expect(view.freeFromMs(0, 'a')).toBe(61_000);
});
