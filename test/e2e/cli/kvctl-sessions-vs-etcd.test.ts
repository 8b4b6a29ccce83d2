/**
 * Compares kvctl's long-running commands with etcdctl's. Both run the same scenario against
 * separate etcd servers with identical ids, and must produce the same output and exit status.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { SessionResult } from '../../support/cli/command-session.ts';
import { leveledKeys, normalizeSession, type Side, sides } from '../../support/cli/ctl-comparison.ts';
import { EtcdProcess, needsEtcd, newestEtcds } from '../../support/servers/etcd-process.ts';

/** Uses only the newest etcd, because these tests take a minute per version. */
const installations = newestEtcds().slice(-1);

/** kvctl prints the cancel reason as 3.7 does, and prints an empty list where 3.7 omits it. */
function leveledJson(stdout: string): string {
  return stdout
    .replaceAll('"Events":null', '"Events":[]')
    .replaceAll(/("Created":(?:true|false))\}/g, '$1,"CancelReason":""}');
}

for (const installation of installations) {
  describe(`watch like etcdctl ${installation.version}`, needsEtcd, () => {
    const { same } = sides(installation);
    test.each([
      { format: 'simple', all: /DELETE\nw\/a\n2\nw\/a\n\n$/ },
      { format: 'simple --hex', all: /DELETE\n.*\n.*\n.*\n\n$/ },
      { format: 'json', all: /\n$/ },
      { format: 'fields', all: /DELETE[\s\S]*\n"Key" : "w\/a"\n[\s\S]*\n"Lease" : 0\n$/ },
      { format: 'protobuf', all: /w\/b[\s\S]*w\/a[\s\S]*w\/a/ },
    ])('prints past and future events, -w $format', async ({ format, all }) => {
      await same(async (side) => {
        const from = (await side.revision()) + 1;
        for (const line of ['put w/a 1', 'put w/a 2', 'put w/b 3', 'del w/a', 'put x other']) await side.ctl(line);
        const session = side.start(`watch w/ --prefix --prev-kv --rev ${from} -w ${format}`);
        await session.says(all);
        await side.ctl('put w/end z');
        await session.says(/end|\\x65\\x6e\\x64|dy9lbmQ/);
        session.signal('SIGINT');
        return leveledJson((await session.ended()).stdout);
      });
    });

    test.each([
      ['watch', {}],
      ['watch --rev 1', {}],
      ['watch --', {}],
      ['watch w --', {}],
      ['watch -- echo', {}],
      ['watch w x --prefix', {}],
      ['watch w -w nonsense', {}],
      ['watch w', { WATCH_KEY: 'w' }],
      ['watch w -- echo', { WATCH_KEY: 'w' }],
      ['watch', { WATCH_RANGE_END: 'w' }],
    ])('%s is rejected with the environment %j', async (line, env) => {
      await same((side) => side.run(line, { env }));
    });

    test('runs a command for each event', async () => {
      const script = 'env | grep ^ETCD_WATCH | sort; echo "$0" "$@"';
      await same(async (side) => {
        const rev = (await side.revision()) + 1;
        for (const words of ['put e/a 1', 'put e/"b ü', 'del e/a', 'put e/end 1']) await side.ctl(words);
        const session = side.start([
          'watch',
          'e/',
          '--prefix',
          `--rev=${rev}`,
          '--',
          'sh',
          '-c',
          script,
          '-x',
          '--rev',
          '7',
        ]);
        await session.says(/"e\/end"\n.*\n.*\n-x --rev 7\n$/s);
        session.signal('SIGTERM');
        return normalizeSession(await session.ended());
      });
    });

    test.each([
      ['exits', ['sh', '-c', 'exit 3']],
      ['is killed', ['sh', '-c', 'kill -9 $$']],
      ['does not exist', ['no-such-program', 'a "word"']],
      ['is no program', ['/etc/passwd']],
    ])('exits when the command %s', async (_, command) => {
      await same(async (side) => {
        const rev = (await side.revision()) + 1;
        await side.ctl('put f 1');
        await side.ctl('put f 2');
        return normalizeSession(await side.start(['watch', 'f', `--rev=${rev}`, '--', ...command]).ended());
      });
    });

    test('reads the key from the environment', async () => {
      await same(async (side) => {
        const rev = (await side.revision()) + 1;
        await side.ctl('put n/a 1');
        await side.ctl('put n/b 2');
        const session = side.start(`watch --rev ${rev} -- echo ran`, { WATCH_KEY: 'n/', WATCH_RANGE_END: 'n0' });
        await session.says(/ran\nran\n$/);
        session.signal('SIGINT');
        return normalizeSession(await session.ended());
      });
    });

    test('runs several watches, and adds more interactively', async () => {
      await same(async (side) => {
        const rev = (await side.revision()) + 1;
        await side.ctl('put i/a 1');
        await side.ctl('put i/b 2');
        const session = side.start('watch -i --prev-kv');
        session.type(`watch i/a --rev ${rev}\n`);
        await session.says(/i\/a\n1\n$/);
        session.type(`nonsense\n\nwatch\nwatch "i/b" --rev ${rev} -- echo ran b\n`);
        await session.says(/i\/b\n2\nran b\n$/);
        await side.ctl('put i/a 3');
        await session.says(/i\/a\n3\n$/);
        session.type('watch i/ --prefix --prev-kv\nwatch a b --prefix\n');
        session.closeInput();
        return normalizeSession(await session.ended());
      });
    });

    test('prints a progress notification on request', async () => {
      await same(async (side) => {
        const rev = (await side.revision()) + 1;
        await side.ctl('put p/a 1');
        const session = side.start('watch -i');
        session.type(`watch p/a --rev ${rev}\n`);
        await session.says(/p\/a\n1\n$/);
        // A member that has not caught up yet sends no notification.
        const asking = setInterval(() => session.type('progress\n'), 200);
        const [, revision] = await session.says(/progress notify: (\d+)\n/);
        clearInterval(asking);
        return revision;
      });
    });

    test.each([
      'watch --',
      'watch a --nope',
      'watch a -w json',
      'watch a --rev',
      'watch a --rev x',
      'watch a --prefix=maybe',
      'watch --rev 3',
      'watch -- echo',
      'watch "a\\q"',
    ])('rejects the line %s', async (line) => {
      await same((side) => side.run('watch -i', { stdin: `${line}\n` }));
    });

    test('exits with 5 when the requested revision is compacted', async () => {
      for (const format of ['simple', 'json', 'fields', 'protobuf']) {
        await same(async (side) => {
          await side.ctl('put c 1');
          await side.ctl(`compaction ${await side.revision()}`);
          const { end, stdout, stderr } = await side.run(`watch c --rev 1 -w ${format}`);
          // Since 3.6 the fields format leaves out a revision that is 0.
          return { end, stderr, stdout: leveledJson(stdout.replace('"Revision" : 0\n', '')) };
        });
      }
    });
  });

  describe(`lease keep-alive like etcdctl ${installation.version}`, needsEtcd, () => {
    const { same } = sides(installation);

    async function granted(side: Side, ttl: number): Promise<string> {
      return /^lease (\S+) granted/.exec(await side.ctl(`lease grant ${ttl}`))![1]!;
    }

    const normalize = ({ end, stdout, stderr }: SessionResult, id: string): SessionResult => ({
      end,
      stdout: stdout.replaceAll(id, '<id>').replaceAll(String(BigInt(`0x${id}`)), '<id>'),
      stderr,
    });

    test.each(['simple', 'json', 'fields', 'protobuf', 'table'])('once, -w %s', async (format) => {
      await same(async (side) => {
        const id = await granted(side, 600);
        return normalize(await side.run(`lease keep-alive --once ${id} -w ${format}`), id);
      });
    });

    test('until it is revoked, in each format', async () => {
      // Runs the formats concurrently, because renewals are over a second apart.
      await same((side) => Promise.all(['simple', 'json', 'fields'].map((format) => untilRevoked(side, format))));
    });

    async function untilRevoked(side: Side, format: string): Promise<unknown> {
      // The lease must not expire before the program has started, even on a busy host.
      const id = await granted(side, 15);
      const session = side.start(`lease keep-alive ${id} -w ${format}`);
      const renewal = format === 'fields' ? /("TTL" : 15\n[\s\S]*){2}/ : /(.*\n){2}/;
      await session.says(renewal);
      await side.ctl(`lease revoke ${id}`);
      const { end, stdout, stderr } = normalize(normalizeSession(await session.ended()), id);
      // The number of renewals depends on timing.
      return { end, lines: [...new Set(stdout.split('\n'))], stderr };
    }

    test.each([
      'lease keep-alive',
      'lease keep-alive x',
      'lease keep-alive 1 2',
      'lease keep-alive 1234 --once',
      'lease keep-alive 1234',
      'lease keep-alive 1234 -w json',
    ])('%s', async (line) => {
      await same((side) => side.run(line));
    });
  });
}

for (const installation of installations) {
  describe(`lock like etcdctl ${installation.version}`, needsEtcd, () => {
    const { same, each } = sides(installation);

    test.each([
      'lock',
      'lock r no-such-program',
      'lock r /no/such/program',
      'lock r /etc/passwd',
      'lock r --ttl 0 true',
      'lock r --ttl 20 -- sh -c true',
    ])('%s', async (line) => {
      await same(async (side) => normalizeSession(await side.start(line).ended()));
    });

    test.each([
      ['ends well', 'env | grep ^ETCD_LOCK | sort; echo "$0" "$@"'],
      ['says goodbye', 'echo to stderr >&2; exit 7'],
      ['is killed', 'kill -9 $$'],
    ])('exits with the status of a command that %s', async (_, script) => {
      // 3.4 exits with 1 regardless of the command's exit code.
      const codes = installation.minor !== '3.4';
      await same(async (side) => {
        const result = leveledKeys(
          normalizeSession(await side.start(['lock', 'x', 'sh', '--', '-c', script, 'a', '-b']).ended()),
        );
        expect(await side.ctl('get x/ --prefix')).toBe('');
        return codes ? result : { ...result, end: result.end === 0 ? 0 : 'not 0' };
      });
    });

    test.each(['SIGINT', 'SIGTERM'] as const)('is held until %s, while another caller waits', async (signal) => {
      await same(async (side) => {
        const holder = side.start('lock h');
        await holder.says(/h\/.*\n\n/);
        const waiter = side.start('lock h -w fields');
        await side.until('get h/ --prefix --keys-only', /(?:h\/.*\n\n){2}/);
        const third = side.start('lock h');
        await side.until('get h/ --prefix --keys-only', /(?:h\/.*\n\n){3}/);
        third.signal(signal);
        const gaveUp = normalizeSession(await third.ended());
        await side.until('get h/ --prefix --keys-only', /^(?:h\/.*\n\n){2}$/);
        holder.signal(signal);
        const released = leveledKeys(normalizeSession(await holder.ended()));
        await waiter.says(/"Count" : 1\n/);
        waiter.signal(signal);
        const next = leveledKeys(normalizeSession(await waiter.ended()));
        return {
          gaveUp,
          released,
          next,
        };
      });
    });

    test('is lost with its lease', async () => {
      await same(async (side) => {
        const holder = side.start('lock lost --ttl 3');
        const [, lease] = await holder.says(/^lost\/(.*)\n\n/);
        await side.ctl(`lease revoke ${lease}`);
        return leveledKeys(normalizeSession(await holder.ended()));
      });
    });

    test('excludes holders of the other program', async () => {
      await each(async (side) => {
        const [first, second] = [side.start('lock both'), side.startOther('lock both')];
        const winner = await Promise.race([first, second].map((one) => one.says(/^both\//).then(() => one)));
        const loser = winner === first ? second : first;
        await side.until('get both/ --prefix --keys-only', /(?:both\/.*\n\n){2}/);
        expect(loser.stdout).toBe('');
        winner.signal('SIGTERM');
        expect((await winner.ended()).end).toBe(0);
        await loser.says(/^both\//);
      });
    });
  });

  describe(`elect like etcdctl ${installation.version}`, needsEtcd, () => {
    const { same, each } = sides(installation);

    test.each(['elect', 'elect e', 'elect e p -l', 'elect a b c'])('%s', async (line) => {
      await same((side) => side.run(line));
    });

    test('a second candidate succeeds the leader, and an observer sees both', async () => {
      await same(async (side) => {
        const listener = side.start('elect -l e');
        const first = side.start('elect e one');
        await first.says(/one\n/);
        const second = side.start('elect e two -w fields');
        await side.until('get e/ --prefix', /two\n/);
        const late = side.start('elect e three');
        await side.until('get e/ --prefix', /three\n/);
        late.signal('SIGINT');
        const gaveUp = normalizeSession(await late.ended());
        await listener.says(/one\n/);
        first.signal('SIGINT');
        const resigned = leveledKeys(normalizeSession(await first.ended()));
        await second.says(/"Count" : 1\n/);
        await listener.says(/two\n/);
        second.signal('SIGTERM');
        const next = leveledKeys(normalizeSession(await second.ended()));
        listener.signal('SIGINT');
        const heard = leveledKeys(normalizeSession(await listener.ended()));
        return {
          gaveUp,
          resigned,
          heard,
          next,
        };
      });
    });

    test('observes in JSON format', async () => {
      await each(async (side) => {
        const leader = side.start('elect j value');
        await leader.says(/value\n/);
        const listener = side.start('elect -l j -w json');
        const [line] = await listener.says(/.*\n/);
        const { header, kvs, ...rest } = JSON.parse(line) as { header: object; kvs: object[] };
        expect(Object.keys(header)).toEqual(['cluster_id', 'member_id', 'revision', 'raft_term']);
        expect(kvs).toMatchObject([{ value: Buffer.from('value').toString('base64') }]);
        expect(rest).toEqual({});
      });
    });
  });

  describe(`make-mirror like etcdctl ${installation.version}`, needsEtcd, () => {
    const { same } = sides(installation);
    const destinations: EtcdProcess[] = [];
    beforeAll(async () => {
      destinations.push(await EtcdProcess.start({ installation }), await EtcdProcess.start({ installation }));
    });
    afterAll(() => {
      for (const destination of destinations) destination.stop();
    });

    test.each(['make-mirror', 'make-mirror a:1 b:1', 'make-mirror --dest-prefix x --no-dest-prefix 127.0.0.1:1'])(
      '%s',
      async (line) => {
        await same((side) => side.run(line));
      },
    );

    test.each(['', '--prefix m/', '--prefix m/ --dest-prefix d/', '--prefix m/ --no-dest-prefix', '--dest-prefix d/'])(
      'copies existing and new keys, %s',
      async (flags) => {
        await same(async (side) => {
          const { endpoint } = destinations[side.number]!;
          await side.ctl('del --from-key \0');
          await side.ctl('del --from-key \0', endpoint);
          for (let i = 0; i < 5; i += 1) await side.ctl(`put m/${i} value${i}`);
          await side.ctl('put other 1');
          const session = side.start(`make-mirror ${flags} ${endpoint}`);
          await side.until('get --from-key \0', /4\nvalue4\n/, endpoint);
          await side.ctl('put m/3 new');
          await side.ctl('del m/1 m/3');
          await side.ctl('put m/end last');
          await side.until('get --from-key \0', /last\n/, endpoint);
          await session.kill();
          return side.ctl('get --from-key \0', endpoint);
        });
      },
    );
  });
}
