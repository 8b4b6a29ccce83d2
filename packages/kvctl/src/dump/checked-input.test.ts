import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type NumberedEntry, withCheckedInput } from './checked-input.ts';
import { endLine, formatEntry, formatHeader, parseLine, sampledEndLine } from './format.ts';

const options = { lineBytesMax: 1_000, requestBytesOf: () => 0, onProgress: () => {} };
const start = formatHeader(7);
const a = '{"key":"a","value":"1"}';
const b = '{"key":"b","value":"2"}';

function read(input: string | Buffer, chunkBytes = 1_000_000): Promise<NumberedEntry[]> {
  const bytes = Buffer.from(input);
  async function* chunks(): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }
  return withCheckedInput(chunks, options, async ({ entries }) => {
    const all: NumberedEntry[] = [];
    for await (const entry of entries()) all.push(entry);
    return all;
  });
}

test('parsing a formatted entry yields its exact bytes, and the line cannot control a terminal', () => {
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.json({ stringUnit: 'binary' }),
    fc.string({ unit: fc.constantFrom(...'{}[]",:\\ 019.e-\n\x1b\x7f\x9b\u202e\ufeff') }),
  );
  const bytes = fc.oneof(fc.uint8Array(), text).map((one) => Buffer.from(one));
  const expiry = fc.oneof(fc.constant({}), fc.record({ ttl: fc.integer({ min: 1 }), lease: fc.string() }));
  fc.assert(
    fc.property(bytes, bytes, expiry, (key, value, rest) => {
      fc.pre(key.length > 0);
      const line = formatEntry({ key, value, ...rest });
      expect(parseLine(line)).toEqual({ is: 'entry', entry: { key, value, ...rest } });
      expect(line).not.toMatch(/[\p{Cc}\u2028-\u202e]/u);
      // So does a line that another tool has parsed and printed.
      expect(parseLine(JSON.stringify(JSON.parse(line)))).toEqual(parseLine(line));
    }),
    { numRuns: 500 },
  );
});

test.each([
  ['{"a":[1,"é"]}', '"json":{"a":[1,"é"]}'],
  ['-1.5', '"json":-1.5'],
  ['déjà', '"value":"déjà"'],
  ['', '"value":""'],
  ['{"a": 1}', '"value":"{\\"a\\": 1}"'],
  ['[9007199254740993]', '"value":"[9007199254740993]"'],
  ['1700000000000000000', '"value":"1700000000000000000"'],
  ['{"ns":[-1700000000000000000]}', '"value":"{\\"ns\\":[-1700000000000000000]}"'],
  ['[9007199254740991,"1700000000000000000"]', '"json":[9007199254740991,"1700000000000000000"]'],
  ['"\\ud83d"', '"value":"\\"\\\\ud83d\\""'],
  ['"\x9b"', '"value":"\\"\\u009b\\""'],
  ['\0', '"valueBase64":"AA=="'],
])('formats the value %j as %s', (value, field) => {
  expect(formatEntry({ key: Buffer.from('k'), value: Buffer.from(value) })).toBe(`{"key":"k",${field}}`);
});

test('stores inline JSON as it is written', async () => {
  const json = '{"id": 18446744073709551615, "json": [1.0, "},\\""]}';
  const [entry] = await read(`{ "js\\u006fn" : ${json} , "key": "k" }`);
  expect(String(entry!.value)).toBe(json);
});

// In UTF-16, the two characters after `é` have a newline's bytes at an odd offset.
const value = 'é\u0a05\u0100\u0a05😀';
const clean = `${start}\n${a}\n{"key":"b","value":"${value}"}\n${sampledEndLine}\n`;
const windows = `\ufeff${clean.replaceAll('\n', '\r\n')}`;

test.each([
  ['LF', Buffer.from(clean)],
  ['no final newline', Buffer.from(clean.trimEnd())],
  ['blank lines', Buffer.from(`\n${clean.replaceAll('\n', '\n \t\n')}`)],
  ['CRLF and a byte order mark', Buffer.from(windows)],
  ['UTF-16LE', Buffer.from(windows, 'utf16le')],
  ['UTF-16BE', Buffer.from(windows, 'utf16le').swap16()],
])('reads input with %s, in chunks of any size', async (_, bytes) => {
  for (const chunkBytes of [1, 7, 1_000]) {
    const entries = await read(bytes, chunkBytes);
    expect(entries.map((entry) => `${entry.key}=${entry.value}`)).toEqual(['a=1', `b=${value}`]);
  }
});

const decodedAs = (codePage: string) => (text: string) => new TextDecoder(codePage).decode(Buffer.from(text));

test.each([
  ['decoded as Windows-1252', decodedAs('windows-1252')],
  ['decoded as code page 866', decodedAs('ibm866')],
  [
    'decoded as Latin-1, and saved as UTF-16',
    (text: string) => Buffer.from(`\ufeff${decodedAs('latin1')(text)}`, 'utf16le'),
  ],
  ['reduced to ASCII', (text: string) => text.replace(/[^\n -~]/g, '?')],
  ['reduced to Latin-1', (text: string) => text.replace(/[^\n -\xff]/g, '?')],
  ['reduced to 16-bit characters', (text: string) => text.replace(/\p{Emoji_Presentation}/gu, '?')],
])('rejects a dump that was %s, even if an intact one follows', async (_, convert) => {
  await expect(read(convert(`${clean}${start}\n${endLine}\n`))).rejects.toThrow(/^line 4: .* has garbled the text/);
});

test('accepts a dump without a sample, as 0.18.0 wrote it, and one whose text a tool has escaped', async () => {
  const escaped = clean.replace(/[^\n -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  for (const dump of [clean.replace(sampledEndLine, endLine), escaped])
    expect((await read(dump)).map((entry) => String(entry.value))).toEqual(['1', value]);
});

test('names the command for a snapshot', async () => {
  await expect(read(Buffer.from('QRMSNAP1\x01\0\0\0\n\xff', 'latin1'))).rejects.toThrow(
    /^line 1: the input is binary.* snapshot restore/,
  );
});

test('rejects an endless line without joining its chunks', async () => {
  const concat = vi.spyOn(Buffer, 'concat');
  onTestFinished(() => concat.mockRestore());
  await expect(read('{'.repeat(2_000), 100)).rejects.toThrow('line 1: the line is longer than 1000 bytes');
  expect(Math.max(...concat.mock.results.map(({ value }) => value.length))).toBe(100);
});

test('accepts concatenated dumps, appended lines and any order', async () => {
  const entries = await read([start, b, endLine, start, endLine, a].join('\n'));
  expect(entries.map(({ key, lineNumber }) => `${key}:${lineNumber}`)).toEqual(['b:2', 'a:6']);
});

test.each([
  ['{"key":"c","val', 'expected one JSON object'],
  ['7', 'expected one JSON object'],
  ['[', "found an array; convert it with jq -c '"],
  ['{', 'pass -c to jq'],
  ['{"dump":"start","version":1,"ttl":600}', 'cannot have "ttl".*if .dump then . else'],
  ['{}', 'exactly one of the fields key, keyBase64'],
  ['{"key":"","value":""}', 'the key is empty'],
  ['{"key":"c","value":"","json":1}', 'exactly one of the fields value, json, valueBase64'],
  ['{"key":"c","value":{}}', 'use "json"'],
  ['{"key":"c","value":"1","value":"2"}', '"value" is repeated'],
  ['{"key":"c","value":"","TTL":5}', 'unknown field "TTL"'],
  ['{"key":"c","value":"\\ud800"}', 'unpaired surrogate'],
  ['{"key":"c","valueBase64":"A!A="}', 'not standard Base64'],
  ['{"key":"c","value":"","ttl":0}', '"ttl" must be a whole number'],
  ['{"key":"c","value":"","ttl":"5"}', '"ttl" must be a whole number'],
  ['{"key":"c","value":"","lease":"x"}', '"lease" needs "ttl"'],
  ['{"key":"c","value":"","ttl":6,"lease":"x"}', 'line 1 has 5 for the same "lease"'],
  ['{"keyBase64":"YQ==","value":""}', 'the key is also on line 1'],
  ['{"dump":"start","version":2}', 'reads only dumps with "version":1'],
  ['{"key":"c","value":"\xe9"}', 'not valid UTF-8'],
  [`{"key":"c","value":"${'v'.repeat(1_200)}"}`, 'longer than 1000 bytes'],
])('reports bad line %# with its number', async (bad, problem) => {
  const input = `{"key":"a","value":"","ttl":5,"lease":"x"}\r\n\r\n${bad}\r\n${b}\r\n`;
  await expect(read(Buffer.from(input, 'latin1'), 100)).rejects.toThrow(new RegExp(`^line 3: .*${problem}`));
});

test('rejects a dump that is cut anywhere, also if another one follows', async () => {
  const dump = [start, a, endLine].join('\n');
  for (let length = 0; length < dump.length; length++) {
    await expect(read(dump.slice(0, length))).rejects.toThrow(/^line \d: /);
  }
  await expect(read([start, a, start, b, endLine].join('\n'))).rejects.toThrow(/^line 2: .* line 1 is truncated/);
});

test.skipIf(process.platform === 'win32')('the temporary copy has no name when it receives data', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvctl-'));
  vi.stubEnv('TMPDIR', directory);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true });
  });
  async function* source(): AsyncGenerator<Buffer> {
    expect(readdirSync(directory)).toEqual([]);
    yield Buffer.from(a);
  }
  expect(await withCheckedInput(source, options, async ({ summary }) => summary?.count)).toBe(1);
  vi.stubEnv('TMPDIR', join(directory, 'missing'));
  await expect(read(a)).rejects.toThrow('set TMPDIR');
});
