import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { refuseEtcd } from './etcd-data.ts';

test("recognizes etcd's WAL next to macOS metadata files", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-etcd-data-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const segment = '0000000000000000-0000000000000000.wal';
  writeFileSync(join(directory, `._${segment}`), Buffer.alloc(163));
  writeFileSync(join(directory, segment), Buffer.from('040000000000008408041000', 'hex'));
  await expect(refuseEtcd(directory)).rejects.toThrow('it contains an etcd WAL');
});
