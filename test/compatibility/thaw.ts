/** Gives a test its own copy of frozen data, on the date on which that was frozen. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { type DurableOptions, open, type Quorate } from '@quorate/quorate';
import { onTestFinished, vi } from 'vitest';
import { archiveSuffix, unpack } from './archive.ts';
import type { Manifest } from './manifest.ts';

export interface Thawed<Notes> {
  readonly directory: string;
  readonly manifest: Notes;
  /** Moves the date forward, but not the monotonic time that leases count. */
  advanceDate(seconds: number): void;
  /** Opens a data directory of the archive until the test ends. */
  open(name: string, options?: Partial<DurableOptions>): Promise<Quorate>;
}

/** Polling options that leave room for a busy host. */
export const soon = { timeout: 50_000, interval: 20 } as const;

const frozen = join(import.meta.dirname, 'frozen');

/** Returns the frozen releases, starting with `first`. */
export function releasesSince(first: string): string[] {
  return readdirSync(frozen)
    .map((file) => file.replace(archiveSuffix, ''))
    .filter((name) => /^[\d.]+$/.test(name) && isSince(name, first))
    .sort(compareVersions);
}

export function isSince(version: string, first: string): boolean {
  return compareVersions(version, first) >= 0;
}

export function thaw<Notes = Manifest>(archive: string): Thawed<Notes> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-thawed-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  unpack(readFileSync(join(frozen, archive + archiveSuffix)), directory);
  const manifest = JSON.parse(readFileSync(join(directory, 'manifest.json'), 'utf8'));

  let offsetMs = manifest.frozenAtMs - nodeClock.nowMs();
  const wallMs = (): number => Math.floor(offsetMs + nodeClock.nowMs());
  const spies = [vi.spyOn(nodeClock, 'wallMs'), vi.spyOn(Date, 'now')];
  for (const spy of spies) {
    spy.mockImplementation(wallMs);
    onTestFinished(() => spy.mockRestore());
  }

  return {
    directory,
    manifest,
    advanceDate(seconds) {
      offsetMs += seconds * 1_000;
    },
    async open(name, options = {}) {
      const tuning = { walSegmentBytes: 1024 * 1024, ...options.tuning };
      const db = await open({ dataDir: join(directory, name), logger: silentLogger, ...options, tuning });
      onTestFinished(() => db.close());
      return db;
    },
  };
}

function compareVersions(a: string, b: string): number {
  return a.localeCompare(b, 'en', { numeric: true });
}
