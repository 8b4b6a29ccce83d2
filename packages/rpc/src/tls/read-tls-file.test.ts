import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readTlsFile } from './read-tls-file.ts';

const pem = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
const der = Buffer.from([0x30, 0x82, 0x0d, 0x0a, 0x00, 0xff]);

test.each([
  ['converts PEM with a byte order mark', Buffer.from(`\ufeff${pem}`), Buffer.from(pem)],
  ['converts PEM in UTF-16', Buffer.from(`\ufeff${pem.replaceAll('\n', '\r\n')}`, 'utf16le'), Buffer.from(pem)],
  ['keeps DER', der, der],
])('%s', (_, saved, expected) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-tls-file-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'file'), saved);
  expect(readTlsFile(join(directory, 'file'))).toEqual(expected);
});
