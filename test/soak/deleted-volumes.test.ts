/**
 * Runs deploy/compose.yaml and deploy/statefulset.yaml in containers, and in the Kubernetes cluster
 * of KUBECONFIG if there is one. Deletes one volume after another under writes, alternately the
 * leader's. The first image build needs a registry.
 */

import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { scaled } from '@quorate/base/testing';
import type { IStatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { loseDisks, lossLimitMs, underWrites, whole } from '../support/cluster/lost-disks.ts';
import { ContainerMember, composeMembers, docker, needsDocker } from '../support/deploy/docker.ts';
import { needsKubernetes, StatefulSetMembers } from '../support/deploy/kubernetes.ts';
import { Pods } from '../support/deploy/pods.ts';
import { freePorts } from '../support/ports.ts';

const rounds = scaled(20);
const timeout = (rounds + 1) * lossLimitMs;
const project = `quorate-volumes-${process.pid}`;

const read = (name: string): string => readFileSync(new URL(`../../deploy/${name}`, import.meta.url), 'utf8');

describe('members recover from deleted volumes automatically', needsDocker, () => {
  beforeAll(() => composeMembers(project, ['build']), 1_800_000);

  test(`${rounds} times in a row with compose.yaml, after a kill`, { timeout }, async () => {
    const { services } = parse(read('compose.yaml'), { merge: true });
    const members = ['m1', 'm2', 'm3'].map((name) => {
      const [, endpoint] = /^(.*):\d+$/.exec(services[name].ports[0])!;
      return new ContainerMember(name, endpoint!, () => composeMembers(project, ['logs', '--tail', '50', name]));
    });
    try {
      await composeMembers(project, ['up', '--detach', '--no-build']);
      await loseDisks(members, rounds, async (member) => {
        await composeMembers(project, ['kill', member.name]);
        member.running = false;
        await composeMembers(project, ['rm', '--force', member.name]);
        await docker(['volume', 'rm', `${project}_${member.name}`]);
        await composeMembers(project, ['up', '--detach', '--no-build', member.name]);
        member.running = true;
      });
    } finally {
      await composeMembers(project, ['down', '--volumes']);
    }
  });

  test(`${rounds} times in a row with statefulset.yaml, whose pods are stopped`, { timeout }, async () => {
    const objects = parseAllDocuments(read('statefulset.yaml')).map((document) => document.toJS());
    const set = objects.find(({ kind }) => kind === 'StatefulSet') as IStatefulSet;
    const pods = new Pods(project, set, await freePorts(set.spec!.replicas!));
    try {
      await pods.start({ 'kvd-peer': { secret: randomBytes(32).toString('base64') } });
      await loseDisks(pods.members, rounds, (member) => pods.replace(member));
    } finally {
      await pods.remove();
    }
  });
});

describe('statefulset.yaml in Kubernetes', needsKubernetes, () => {
  let set: StatefulSetMembers;
  beforeAll(async () => {
    set = new StatefulSetMembers(project, await freePorts(3));
    await set.start(randomBytes(32).toString('base64'));
  });
  afterAll(() => set.remove());

  test(`recovers from ${rounds} deleted volumes automatically`, { timeout }, () =>
    loseDisks(set.members, rounds, (member) => set.replace(member)),
  );

  test('a rolling update and evictions lose nothing', async () => {
    const { members } = await whole(set.members);
    await underWrites(set.members, async (writers) => {
      await writers.more(50);
      await set.run('rollout', 'restart', 'statefulset/kvd');
      await set.run('rollout', 'status', 'statefulset/kvd');
      for (const member of set.members) await set.evict(member);
      await writers.more(50);
      expect((await whole(set.members)).members).toEqual(members);
    });
  });
});
