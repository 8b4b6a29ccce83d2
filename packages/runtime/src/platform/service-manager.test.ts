import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type LogFields, silentLogger } from '@quorate/base';
import { findPrograms, needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { notifyServiceManager } from './service-manager.ts';

/** Prints the datagrams that it receives on an abstract socket. */
const receiver = `
use Socket;
$| = 1;
my $s;
socket($s, AF_UNIX, SOCK_DGRAM, 0) && bind($s, pack_sockaddr_un("\\0" . $ARGV[0])) or die;
print "bound\\n";
while (defined recv($s, my $text, 100, 0)) { print "$text\\n" }
`;

for (const program of ['perl', 'python3', 'systemd-notify']) {
  const options = { timeout: 30_000, ...needs(program), ...needs('perl') };
  test(`notifies an abstract socket when only ${program} is installed`, options, async () => {
    const PATH = mkdtempSync(join(tmpdir(), 'notify-'));
    // Earlier PATH entries may be version manager shims, which need more programs to run.
    symlinkSync(findPrograms(program).at(-1)!, join(PATH, program));
    const name = `quorate-test-${process.pid}-${program}`;
    const manager = spawn('perl', ['-e', receiver, name], { stdio: ['ignore', 'pipe', 'inherit'] });
    onTestFinished(() => {
      manager.kill();
      rmSync(PATH, { recursive: true });
    });
    let received = '';
    manager.stdout.on('data', (data) => {
      received += data;
    });
    await once(manager.stdout, 'data');
    await notifyServiceManager('READY=1', { PATH, NOTIFY_SOCKET: `@${name}` }, silentLogger);
    while (!received.includes('READY=1\n')) await once(manager.stdout, 'data');
    // Newer versions of systemd-notify follow up with a barrier.
    expect(received.replace('BARRIER=1\n', '')).toBe('bound\nREADY=1\n');
  });
}

test('does nothing without NOTIFY_SOCKET, and only logs a failure to notify', async () => {
  const lines: (LogFields | undefined)[] = [];
  const logger = { ...silentLogger, warn: (_message: string, fields?: LogFields) => lines.push(fields) };
  await notifyServiceManager('READY=1', {}, logger);
  expect(lines).toEqual([]);
  // No helper can be found on this PATH.
  await notifyServiceManager('READY=1', { NOTIFY_SOCKET: '/nowhere', PATH: '/nowhere' }, logger);
  expect(lines).toEqual([{ state: 'READY=1', address: '/nowhere' }]);
});
