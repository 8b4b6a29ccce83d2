import { describe, expect, test } from 'vitest';
import { durationText, FlagValueError, parseBool, parseDurationMs, parseInt64, parseUint } from './go-values.ts';

describe('booleans', () => {
  test.each([
    ['1', true],
    ['t', true],
    ['TRUE', true],
    ['0', false],
    ['False', false],
  ])('parses %s as %s', (text, value) => {
    expect(parseBool(text)).toBe(value);
  });

  test.each(['', 'yes', 'tRUE', '2', 'constructor'])('rejects "%s"', (text) => {
    expect(() => parseBool(text)).toThrow('parse error');
  });
});

describe('numbers', () => {
  test.each([
    ['0', 0],
    ['100', 100],
    ['0x10', 16],
    ['0b101', 5],
    ['0o17', 15],
    ['9007199254740991', 9_007_199_254_740_991],
  ])('parses %s as %d', (text, value) => {
    expect(parseUint(text)).toBe(value);
  });

  test.each(['', '-1', '+1', '1.5', '1e3', ' 1', '1 ', '0x', 'abc'])('rejects "%s" as an unsigned number', (text) => {
    expect(() => parseUint(text)).toThrow('parse error');
  });

  test('accepts octal numbers and underscores, like etcd', () => {
    expect([parseUint('010'), parseUint('1_000'), parseUint('0x_ff')]).toEqual([8, 1_000, 255]);
    expect(() => parseUint('08')).toThrow('parse error');
  });

  test('distinguishes an out-of-range number from a malformed one', () => {
    expect(() => parseUint('99999999999999999999')).toThrow('value out of range');
    expect(() => parseUint('4294967296', 0xffff_ffff)).toThrow('value out of range');
    expect(parseUint('4294967295', 0xffff_ffff)).toBe(4_294_967_295);
  });

  test('parses signed numbers and normalizes negative zero', () => {
    expect(parseInt64('-5')).toBe(-5);
    expect(parseInt64('+5')).toBe(5);
    expect(Object.is(parseInt64('-0'), 0)).toBe(true);
    expect(() => parseInt64('--5')).toThrow('parse error');
  });
});

test.each(['', '5', '1d', '-'])('rejects the duration "%s" with the message of the Go flag package', (text) => {
  expect(() => parseDurationMs(text)).toThrow(
    new FlagValueError('parse error; must be a duration such as 100ms or 2h'),
  );
});

test.each([
  ['0s', 0],
  ['100ms', 100],
  ['90s', 90_000],
  ['10m', 600_000],
  ['2h', 7_200_000],
])('round-trips %s as %d ms', (text, ms) => {
  expect(durationText(ms)).toBe(text);
  expect(parseDurationMs(text)).toBe(ms);
});
