import { expect, test } from 'vitest';
import { fromText } from './bytes.ts';
import { commandLine } from './shell.ts';

test.each([
  ['app/config', 'app/config'],
  ['', "''"],
  ["x'; touch y; '", "'x'\\''; touch y; '\\'''"],
  ['$(id)é', "'$(id)é'"],
  ["a\n'b", "$'a\\x0a\\x27b'"],
  ['--from-key', '-- --from-key'],
])('quotes the argument %j', (argument, quoted) => {
  expect(commandLine('kvctl del', fromText(argument))).toBe(`kvctl del ${quoted}`);
});

test('offers no command for an argument with a NUL byte', () => {
  expect(commandLine('kvctl del --prefix', 'a\0b')).toMatch(/^# /);
});
