import {
  CorruptionError,
  FatalError,
  type LogFields,
  type Logger,
  StorageError,
  silentLogger,
  UnsupportedError,
} from '@quorate/base';
import { expect, test } from 'vitest';
import { die } from './fatal-exit.ts';

function lastMoments(error: unknown): { end: string; facts: LogFields | undefined } {
  let end = 'alive';
  let facts: LogFields | undefined;
  const logger: Logger = {
    ...silentLogger,
    error: (_message, given) => {
      expect(end).toBe('alive');
      facts = given;
    },
  };
  die(error, logger, {
    kill: () => {
      end = 'killed';
    },
    exit: (code) => {
      end = `exit ${code}`;
    },
  });
  return { end, facts };
}

test('logs a failed sync and then kills the process', () => {
  const { end, facts } = lastMoments(new StorageError('wal', 'sync', 'EIO', { file: '1.wal' }, new Error('disk')));
  expect(end).toBe('killed');
  expect(facts).toMatchObject({ error: 'cannot sync wal: EIO (file=1.wal)', file: '1.wal', cause: 'disk' });
});

test('logs a full disk with advice and without a stack trace', () => {
  const reason = 'no space left on device';
  const cause = Object.assign(new Error(reason), { code: 'ENOSPC' });
  const { end, facts } = lastMoments(new StorageError('backend', 'write', reason, { path: '/data/db' }, cause));
  expect(end).toBe('killed');
  expect(facts).toEqual({
    path: '/data/db',
    error: 'cannot write backend: no space left on device (path=/data/db)',
    advice: 'free up disk space, then restart this member: no acknowledged write was lost',
  });
});

test('kills the process on a violated invariant or any other error', () => {
  expect(lastMoments(new FatalError('commit moved back', { index: 3 }))).toMatchObject({
    end: 'killed',
    facts: { index: 3 },
  });
  expect(lastMoments('a string')).toEqual({ end: 'killed', facts: { error: 'a string' } });
});

test('exits with code 3 on corruption', () => {
  expect(lastMoments(new CorruptionError('wal', 'crc mismatch', { file: '1.wal', offset: 8 })).end).toBe('exit 3');
});

test('exits with code 1 and upgrade advice on data from a later version', () => {
  const { end, facts } = lastMoments(new UnsupportedError('a log entry with the unknown field 1100', { index: 7 }));
  expect(end).toBe('exit 1');
  const text = 'written by a later version: a log entry with the unknown field 1100; install a version that knows it';
  expect(facts).toMatchObject({ error: `${text} (index=7)`, index: 7 });
});

test('logs the advice for corruption once', () => {
  const { facts } = lastMoments(new CorruptionError('wal', 'crc mismatch', { offset: 8, advice: 'restore' }));
  const text = expect.stringContaining('crc mismatch (offset=8)');
  expect(facts).toEqual({ offset: 8, advice: 'restore', error: text, stack: text });
});
