import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { issueCa, issueLeaf, type TestCertificate } from '@quorate/rpc/testing';
import { writeCertificate } from '@quorate/rpc/tls';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { watchCertificateDates } from './certificate-dates.ts';

const dayMs = 86_400_000;
const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

let directory: string;
let keyFile: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kvd-certificates-'));
  keyFile = join(directory, 'key.pem');
});
afterEach(() => rmSync(directory, { recursive: true }));

test('reports a certificate that is not yet valid, is about to expire, or has just expired', () => {
  const clock = new ManualClock();
  const file = join(directory, 'cert.pem');
  const expirations: number[] = [];
  const meter = { ...silentMeter, gauge: () => ({ set: (value: number) => void expirations.push(value) }) };
  const renew = (): void => {
    const [notBefore, notAfter] = [1, 91].map((days) => new Date(clock.wallMs() + days * dayMs));
    const name = { commonName: 'm1' };
    const issuer = { name, key: privateKey };
    const certificate = { subject: name, issuer, publicKey, notBefore: notBefore!, notAfter: notAfter!, hosts: ['m1'] };
    writeFileSync(file, writeCertificate(certificate));
  };
  renew();
  const lines: string[] = [];
  const write = (level: string) => (message: string, fields?: object) =>
    void lines.push(`${level} ${message}${Object(fields).file === file ? ' file' : ''}`);
  const logger = { ...silentLogger, info: write('info'), warn: write('warn'), error: write('error') };
  const problems = new Problems({ clock, logger });
  writeFileSync(keyFile, privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const keyPairs = [file, file, '', join(directory, 'none.pem')].map((certFile) => ({ certFile, keyFile }));
  const stop = watchCertificateDates(keyPairs, { clock, meter, problems });
  const startMs = clock.nowMs();
  /** Returns the log lines from one minute before that day until `forMs` after it starts. */
  const linesAround = (day: number, forMs = 60_000): string[] => {
    clock.skip(startMs + day * dayMs - 60_000 - clock.nowMs());
    clock.advance(0);
    lines.length = 0;
    clock.advance(60_000 + forMs);
    return lines.splice(0);
  };
  const renewal = 'replace its files, and restart only if the key is a systemd credential';
  const early = 'member certificate is not valid yet: check the system clock';
  expect(lines.splice(0)).toEqual([`error ${early} file`]);
  expect(expirations).toEqual([Math.floor((clock.wallMs() + 91 * dayMs) / 1_000)]);
  expect(linesAround(1)).toEqual([`info solved: ${early}`]);
  expect(linesAround(84)).toEqual([`warn member certificate expires soon: ${renewal} file`]);
  expect(linesAround(91, 1)).toEqual([`error member certificate has expired: ${renewal} file`]);
  renew();
  expect(linesAround(93)).toEqual([]);
  expect(problems.current).toEqual([]);
  stop();
  expect(clock.timerCount).toBe(0);
});

test.each([
  ['is the old one', () => {}],
  ['is unreadable', () => rmSync(keyFile)],
])('keeps reporting the certificate in use while the key of its renewal %s', (_name, changeKey) => {
  const clock = new ManualClock();
  const nowMs = Math.floor(clock.wallMs() / 1_000) * 1_000;
  const until = (days: number) =>
    issueLeaf(issueCa(), { notBefore: new Date(nowMs - 100 * dayMs), notAfter: new Date(nowMs + days * dayMs) });
  const [old, renewed] = [until(3), until(90)];
  const certFile = join(directory, 'cert.pem');
  writeFileSync(certFile, old.pem);
  writeFileSync(keyFile, old.key);
  const expirations: number[] = [];
  const meter = { ...silentMeter, gauge: () => ({ set: (value: number) => void expirations.push(value) }) };
  const problems = new Problems({ clock, logger: silentLogger });
  const stop = watchCertificateDates([{ certFile, keyFile }], { clock, meter, problems });
  const reportedLater = () => {
    clock.advance(120_000);
    return { days: (expirations.at(-1)! * 1_000 - nowMs) / dayMs, levels: problems.current.map(({ level }) => level) };
  };

  writeFileSync(certFile, renewed.pem);
  changeKey();
  expect(reportedLater()).toEqual({ days: 3, levels: ['warn'] });
  writeFileSync(keyFile, renewed.key);
  expect(reportedLater()).toEqual({ days: 90, levels: [] });
  stop();
});

describe('a file with a chain', () => {
  const clock = new ManualClock();
  const nowMs = Math.floor(clock.wallMs() / 1_000) * 1_000;
  const until = (days: number) => ({
    notBefore: new Date(nowMs - 100 * dayMs),
    notAfter: new Date(nowMs + days * dayMs),
  });
  const root = issueCa(undefined, until(-1));
  const expired = issueCa(root, { subject: { commonName: 'issuing' }, ...until(-2) });
  const version = (days: number) => issueCa(root, { subject: expired.name, keys: expired.keys, ...until(days) });
  const leaf = issueLeaf(expired, until(90));

  test.each<[string, TestCertificate[], number, string[]]>([
    ['an expired intermediate', [expired], -2, ['error CN=issuing']],
    ['an intermediate that expires soon', [version(3)], 3, ['warn CN=issuing']],
    ['an expired intermediate and its renewal', [expired, version(30)], 30, []],
    ['an expired root and an unrelated CA', [version(200), root, issueCa(root, until(-3))], 90, []],
  ])('reports the first expiration that matters with %s', (_name, issuers, days, reported) => {
    const file = join(directory, 'chain.pem');
    writeFileSync(file, [leaf, ...issuers].map(({ pem }) => pem).join(''));
    const expirations: number[] = [];
    const meter = { ...silentMeter, gauge: () => ({ set: (value: number) => void expirations.push(value) }) };
    const problems = new Problems({ clock, logger: silentLogger });
    writeFileSync(keyFile, leaf.key);
    watchCertificateDates([{ certFile: file, keyFile }], { clock, meter, problems })();
    expect(expirations).toEqual([(nowMs + days * dayMs) / 1_000]);
    expect(problems.current.map(({ level, facts }) => `${level} ${facts?.['subject']}`)).toEqual(reported);
  });
});
