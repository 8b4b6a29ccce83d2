import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { getPriority, platform, tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { ThreadedPasswords } from './passwords.ts';

describe.each<[string, (() => string) | undefined]>([
  ['in a worker thread', undefined],
  ['when bcryptjs cannot be resolved', () => expect.fail('not found')],
  ['when the thread cannot load bcryptjs', () => '/missing/bcryptjs'],
])('%s', (_where, findLibrary) => {
  test('a password matches only its own hash, including one created by etcd', async () => {
    const passwords = new ThreadedPasswords(findLibrary);
    const hash = await passwords.hash('secret', 4);
    expect(hash).toMatch(/^\$2b\$04\$.{53}$/);
    // The second comparison hits the cache.
    expect(await Promise.all([1, 2].map(() => passwords.matches('secret', hash)))).toEqual([true, true]);
    expect(await passwords.matches('secret', hash)).toBe(true);
    expect(await passwords.matches('other', hash)).toBe(false);
    expect(await passwords.matches('', '')).toBe(false);
    // The hash of "allmine" from Go's golang.org/x/crypto/bcrypt.
    expect(await passwords.matches('allmine', '$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga')).toBe(
      true,
    );
  });

  test('accepts every bcrypt minor version, and a malformed hash does not affect other logins', async () => {
    const passwords = new ThreadedPasswords(findLibrary);
    const hash = await passwords.hash('secret', 4);
    const stored = ['$2x', '$2', '$2a'].map((version) => hash.replace('$2b', version));
    const wrong = ['', 'no hash', '$2b$04$', hash.replace('$04$', '$99$'), `$3${hash.slice(2)}`, '\u0000'.repeat(60)];
    const responses = await Promise.all([...stored, ...wrong, hash].map((one) => passwords.matches('secret', one)));
    expect(responses).toEqual([...stored.map(() => true), ...wrong.map(() => false), true]);
  });
});

test('only true is a match, and only a string is a hash', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-passwords-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const library = join(directory, 'bcrypt.cjs');
  writeFileSync(library, 'exports.compareSync = exports.hashSync = (password) => JSON.parse(password);');
  const passwords = new ThreadedPasswords(() => library);
  const results = ['{}', '1', '"true"', 'true'].map((result) => passwords.matches(result, 'hash'));
  expect(await Promise.all(results)).toEqual([false, false, false, true]);
  await expect(passwords.hash('{}', 4)).rejects.toThrow('cannot hash the password');
});

test('a flood of logins uses one thread of normal priority', needs('Linux', platform() === 'linux'), async () => {
  const passwords = new ThreadedPasswords();
  const hash = await new ThreadedPasswords().hash('secret', 4);
  const threads = (): string[] => readdirSync('/proc/self/task');
  const before = threads();
  const logins = Array.from({ length: 50 }, (_, i) => passwords.matches(`wrong ${i}`, hash));
  const started = threads().filter((id) => !before.includes(id));
  expect(await Promise.all(logins)).not.toContain(true);
  expect(started.map((id) => getPriority(Number(id)))).toEqual([getPriority()]);
});
