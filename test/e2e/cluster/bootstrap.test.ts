/**
 * Tests automatic bootstrap: members started with the same command form one cluster, and one that
 * loses its data directory rejoins automatically under writes.
 */

import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { scaled } from '@quorate/base/testing';
import { NameServer, type Zone } from 'kvd/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { loseDisks, lossLimitMs, whole } from '../../support/cluster/lost-disks.ts';
import { freePorts } from '../../support/ports.ts';
import { KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const rounds = scaled(3);
const names = ['m1', 'm2', 'm3'];
const flags = ['--discovery-srv', 'cluster.test', '--bootstrap-expect', '3', '--rejoin-after-data-loss'];

const directory = mkdtempSync(join(tmpdir(), 'kvd-forming-'));
const members: KvdProcess[] = [];
let nameServer: NameServer;
/** The first member's metrics port. */
let monitored: string;

function start(member: KvdProcess): void {
  member.start({ env: { NODE_OPTIONS: nameServer.nodeOption } });
}

beforeAll(async () => {
  const ports = await freePorts(2 * names.length + 1);
  monitored = `http://127.0.0.1:${ports.at(-1)}`;
  const zone: Zone = {
    '_etcd-server._tcp.cluster.test': names.map((_, i) => ['127.0.0.1', ports[2 * i + 1]!] as const),
  };
  nameServer = await NameServer.open(zone);
  for (const [i, name] of names.entries()) {
    const place = { name, directory: join(directory, name), clientPort: ports[2 * i]!, peerPort: ports[2 * i + 1]! };
    const own = i === 0 ? ['--listen-metrics-urls', monitored] : [];
    members.push(new KvdProcess({ ...place, initialCluster: '', flags: [...flags, ...own] }));
  }
});

afterAll(async () => {
  await Promise.all(members.map((member) => member.kill('SIGKILL')));
  nameServer?.close();
  rmSync(directory, { recursive: true, force: true });
});

test('members wait for each other and bootstrap one cluster', async () => {
  start(members[0]!);
  start(members[1]!);
  await waitFor('the wait for the third', lossLimitMs, async () =>
    members[0]!.log().includes('2 of 3 members found: m1, m2') ? true : undefined,
  );
  // The liveness probe must succeed while it waits, so that nothing restarts it.
  const codes = ['livez', 'readyz', 'health'].map(async (path) => (await fetch(`${monitored}/${path}`)).status);
  expect(await Promise.all(codes)).toEqual([200, 503, 503]);
  start(members[2]!);
  await whole(members);
});

test(
  `a member rejoins automatically after losing its data, ${rounds} times in a row`,
  async () => {
    const formerDirectory = join(directory, 'former');
    let formerName: string | undefined;
    await loseDisks(members, rounds, async (victim) => {
      await victim.kill('SIGKILL');
      if (formerName === undefined) {
        formerName = victim.name;
        renameSync(victim.options.directory, formerDirectory);
      }
      rmSync(victim.options.directory, { recursive: true, force: true });
      start(victim);
    });
    // The first lost disk reappears, and must be rejected.
    const [clientPort, peerPort] = await freePorts(2);
    const ports = { clientPort: clientPort!, peerPort: peerPort! };
    const place = { name: formerName!, directory: formerDirectory, ...ports };
    const former = new KvdProcess({ ...members[0]!.options, flags, ...place });
    start(former);
    expect(await former.exited()).toBe(1);
    expect(former.log()).toContain('the member has been permanently removed from the cluster');
  },
  (rounds + 1) * lossLimitMs,
);
