import { expect, test } from 'vitest';
import { type DaemonConfig, daemonConfigOf } from './config.ts';
import { parseCommand } from './flags/parse.ts';

function config(...args: string[]): DaemonConfig {
  const command = parseCommand(args, {});
  if (command.run !== 'member') throw new Error(`would run ${command.run}`);
  return daemonConfigOf(command, 'box1');
}

test('derives the name and advertised URLs from the host, so all members can share one command', () => {
  const everywhere = ['--listen-peer-urls=http://0.0.0.0:2380', '--listen-client-urls=http://0.0.0.0:2379'];
  expect(config('--bootstrap-expect=3', '--join=kvd', ...everywhere)).toMatchObject({
    dataDir: 'box1.kvd',
    advertisePeerUrls: ['http://box1:2380'],
    join: ['kvd'],
    member: {
      name: 'box1',
      initialCluster: [{ name: 'box1', peerUrls: ['http://box1:2380'] }],
      advertiseClientUrls: ['http://box1:2379'],
      discovery: { expected: 3, rejoins: false },
    },
  });
});

test('keeps an explicit name and explicit URLs during automatic bootstrap', () => {
  const flags = ['--name=m1', '--initial-advertise-peer-urls=http://m1:1', '--advertise-client-urls=http://m1:2'];
  expect(config('--join=m1:1,m2:1', '--auto-promote', ...flags)).toMatchObject({
    dataDir: 'm1.kvd',
    advertisePeerUrls: ['http://m1:1'],
    member: { name: 'm1', advertiseClientUrls: ['http://m1:2'], discovery: { expected: 0 }, autoPromote: true },
  });
});

test('accepts --rejoin-after-data-loss with a static initial cluster', () => {
  const list = ['--name=a', '--initial-advertise-peer-urls=http://a:1', '--initial-cluster=a=http://a:1,b=http://b:1'];
  expect(config(...list).member.discovery).toBeUndefined();
  expect(config(...list, '--rejoin-after-data-loss').member.discovery).toEqual({
    expected: 2,
    rejoins: true,
    isStatic: true,
  });
  const joining = config(...list, '--rejoin-after-data-loss', '--initial-cluster-state=existing');
  expect(joining.member.discovery).toEqual({ expected: 0, rejoins: true });
});

test.each([
  [['--bootstrap-expect=3'], '--bootstrap-expect requires --join to discover the other members'],
  [
    ['--rejoin-after-data-loss'],
    '--rejoin-after-data-loss requires --join or --initial-cluster to discover the other members',
  ],
  [['--join=a', '--initial-cluster=a=http://a:1'], '--join and --initial-cluster cannot be used together'],
  [['--join=a', '--discovery-srv=a'], '--join and --discovery-srv cannot be used together'],
  [
    ['--bootstrap-expect=3', '--initial-cluster=a=http://a:1'],
    '--initial-cluster and --bootstrap-expect cannot be used together',
  ],
  [
    ['--bootstrap-expect=3', '--join=a', '--initial-cluster-state=existing'],
    '--bootstrap-expect creates a new cluster and cannot be used with --initial-cluster-state=existing',
  ],
  [
    ['--discovery-srv=a', '--rejoin-after-data-loss'],
    '--rejoin-after-data-loss with --discovery-srv requires --bootstrap-expect',
  ],
  [['--join=http://a/b'], '"http://a/b" is not a valid address: use host, host:port or http://host:port'],
])('rejects %j', (args, message) => {
  expect(() => config(...args)).toThrow(message);
});
