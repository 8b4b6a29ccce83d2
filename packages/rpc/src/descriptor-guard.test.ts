import type { Socket } from 'node:net';
import { expect, test } from 'vitest';
import { DescriptorGuard } from './descriptor-guard.ts';
import { ManualClock, MemoryLogger } from './testing/served.ts';

/** Fakes an accepted socket with the given file descriptor. */
function socketWith(fd: number): Socket {
  return { _handle: { fd }, remoteAddress: '10.0.0.1' } as unknown as Socket;
}

test('refuses connections that would use reserved descriptors, counts each, and logs once per burst', () => {
  const clock = new ManualClock();
  const logger = new MemoryLogger();
  let rejections = 0;
  const refused = { add: () => void rejections++ };
  const guard = new DescriptorGuard({ clock, logger, refused, reserve: 150, limit: 512 });
  expect(guard.admits(socketWith(361))).toBe(true);
  for (let i = 0; i < 5; i++) expect(guard.admits(socketWith(362 + i))).toBe(false);
  expect(rejections).toBe(5);
  expect(logger.lines).toEqual([
    {
      level: 'warn',
      message: 'refusing connections: too many open files',
      facts: { fileLimit: 512, usable: 362, remote: '10.0.0.1' },
    },
  ]);
  clock.advance(61_000);
  guard.admits(socketWith(400));
  expect(logger.lines).toHaveLength(2);
});

test('reserves half of a low descriptor limit, and nothing if the limit is unknown', () => {
  const parts = { clock: new ManualClock(), logger: new MemoryLogger(), reserve: 150 };
  const few = new DescriptorGuard({ ...parts, limit: 100 });
  expect([few.admits(socketWith(49)), few.admits(socketWith(50))]).toEqual([true, false]);
  expect(new DescriptorGuard({ ...parts, limit: 0 }).admits(socketWith(1_000_000))).toBe(true);
});

test('admits a socket that does not expose its file descriptor', () => {
  const guard = new DescriptorGuard({ clock: new ManualClock(), logger: new MemoryLogger(), reserve: 150, limit: 100 });
  expect([guard.admits({} as Socket), guard.admits({ _handle: {} } as unknown as Socket)]).toEqual([true, true]);
});
