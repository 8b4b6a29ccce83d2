import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type Facts, silentLogger } from '@quorate/base';
import { needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { notifyServiceManager } from './service-manager.ts';

/** Takes datagrams at an address in the abstract space, and prints them. */
const receiver = `
use Socket;
$| = 1;
my $s;
socket($s, AF_UNIX, SOCK_DGRAM, 0) && bind($s, pack_sockaddr_un("\\0" . $ARGV[0])) or die;
print "bound\\n";
while (defined recv($s, my $text, 100, 0)) { print "$text\\n" }
`;

test('the service manager is told, at an address in the abstract space too', {
  timeout: 30_000,
  ...needs('perl'),
}, async () => {
  const name = `quorate-test-${process.pid}`;
  const manager = spawn('perl', ['-e', receiver, name], { stdio: ['ignore', 'pipe', 'inherit'] });
  let heard = '';
  manager.stdout.on('data', (data) => {
    heard += data;
  });
  await once(manager.stdout, 'data');
  await notifyServiceManager('READY=1', { ...process.env, NOTIFY_SOCKET: `@${name}` }, silentLogger);
  while (!heard.endsWith('READY=1\n')) await once(manager.stdout, 'data');
  manager.kill();
  expect(heard).toBe('bound\nREADY=1\n');
});

test('without a service manager nothing is sent, and one that cannot be reached is only logged', async () => {
  const lines: (Facts | undefined)[] = [];
  const logger = { ...silentLogger, warn: (_message: string, facts?: Facts) => lines.push(facts) };
  await notifyServiceManager('READY=1', {}, logger);
  expect(lines).toEqual([]);
  // Without a PATH there are no helpers.
  await notifyServiceManager('READY=1', { NOTIFY_SOCKET: '/nowhere', PATH: '/nowhere' }, logger);
  expect(lines).toEqual([{ state: 'READY=1', address: '/nowhere' }]);
});
