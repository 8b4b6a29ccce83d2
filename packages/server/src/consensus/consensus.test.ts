import { type Logger, silentLogger } from '@quorate/base';
import { expect, test } from 'vitest';
import { ElectionLog } from './consensus.ts';

test('logs repeated election messages only once until the leader changes', () => {
  const lines: string[] = [];
  const write = (level: string) => (message: string) => void lines.push(`${level} ${message}`);
  const logger: Logger = {
    ...silentLogger,
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    with: () => logger,
  };
  const root = new ElectionLog(logger);
  const log = root.with({ raft: 1n });
  const election = (): string[] => {
    log.info('became pre-candidate', { term: 3 });
    log.info('sent a vote request');
    log.warn('cannot campaign');
    return lines.splice(0);
  };
  expect(election()).toEqual(['info became pre-candidate', 'info sent a vote request', 'warn cannot campaign']);
  expect(election()).toEqual(['debug became pre-candidate', 'debug sent a vote request', 'warn cannot campaign']);
  root.leaderChanged();
  expect(election()).toEqual(['info became pre-candidate', 'info sent a vote request', 'warn cannot campaign']);
});
