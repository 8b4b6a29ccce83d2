import { describe, expect, test } from 'vitest';
import { commandLineParts, type FlagSyntax, flagName } from './flags.ts';

interface Flag extends FlagSyntax {
  readonly long: string;
  readonly short?: string;
}

const flags: readonly Flag[] = [
  { long: 'write-out', short: 'w' },
  { long: 'all', short: 'a', isBoolean: true },
  { long: 'interactive', short: 'i', isBoolean: true },
];
const long = (name: string): Flag | undefined => flags.find((flag) => flag.long === name);
const short = (letter: string): Flag | undefined => flags.find((flag) => flag.short === letter);

/** Summarizes the parsed parts: `write-out=json`, `argument`, `--`, `?` for help, `! message`. */
function read(line: string, isPflag: boolean): string[] {
  const parts = commandLineParts(line.split(' '), isPflag ? { long, short } : { long });
  return [...parts].map((part) => {
    if (part.kind === 'flag') return `${part.flag.long}=${part.value}`;
    if (part.kind === 'argument') return part.text;
    if (part.kind === 'mistake') return `! ${part.message}`;
    return part.kind === 'separator' ? '--' : '?';
  });
}

describe('pflag syntax', () => {
  test.each([
    ['--write-out=json k', ['write-out=json', 'k']],
    ['k --write-out json v', ['k', 'write-out=json', 'v']],
    ['--write-out=a=b', ['write-out=a=b']],
    ['--write-out= k', ['write-out=', 'k']],
    ['--write-out --all', ['write-out=--all']],
    ['-w json -w=json -wjson', ['write-out=json', 'write-out=json', 'write-out=json']],
    ['-aiw json', ['all=true', 'interactive=true', 'write-out=json']],
    ['-aiwjson k', ['all=true', 'interactive=true', 'write-out=json', 'k']],
    ['-ia=false k', ['interactive=true', 'all=false', 'k']],
    ['--all false', ['all=true', 'false']],
    ['--all=false', ['all=false']],
    ['- k', ['-', 'k']],
    ['k -- --all -- -w', ['k', '--', '--all', '--', '-w']],
    ['--help k', ['?', 'k']],
    ['-ah', ['all=true', '?']],
    ['--nope k', ['! unknown flag: --nope', 'k']],
    ['-aqi k', ['all=true', "! unknown shorthand flag: 'q' in -qi", 'k']],
    ['---all --=3', ['! bad flag syntax: ---all', '! bad flag syntax: --=3']],
    ['k --write-out', ['k', '! flag needs an argument: --write-out']],
    ['-aw', ['all=true', "! flag needs an argument: 'w' in -w"]],
  ])('%s', (line, expected) => expect(read(line, true)).toEqual(expected));
});

describe('Go flag package syntax', () => {
  test.each([
    ['-write-out=json --write-out json', ['write-out=json', 'write-out=json']],
    ['-all -all=false', ['all=true', 'all=false']],
    ['-w json', ['! flag provided but not defined: -w', 'json']],
    ['-h -help --help', ['?', '?', '?']],
    ['---all -=3', ['! bad flag syntax: ---all', '! bad flag syntax: -=3']],
    ['-write-out', ['! flag needs an argument: -write-out']],
  ])('%s', (line, expected) => expect(read(line, false)).toEqual(expected));
});

test('reports the index of each positional argument', () => {
  const words = ['-a', 'get', '--write-out', 'json', 'k', '--', 'v'];
  const found = [...commandLineParts(words, { long, short })].filter((part) => part.kind === 'argument');
  expect(found.map(({ index }) => words[index])).toEqual(['get', 'k', 'v']);
});

test('derives a flag name from a field name', () => {
  expect(flagName('initialAdvertisePeerUrls')).toBe('initial-advertise-peer-urls');
});
