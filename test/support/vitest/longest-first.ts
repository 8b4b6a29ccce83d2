/**
 * Start order of the test files: longest first, so that no slow file is left running alone at the
 * end. The two timing-sensitive files are far enough apart that they do not overlap.
 */
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const longest: readonly string[] = [
  ...['sim/sample', 'sim/crash-replay'],
  ...[
    'e2e/cli/etcdctl-vs-etcd',
    'e2e/cli/kvctl-sessions-vs-etcd',
    'e2e/package/install',
    'e2e/upgrades/previous-releases',
    'e2e/cli/kvctl-vs-etcd',
  ],
  ...[
    'crash/crash-points',
    'crash/kill-cluster',
    'e2e/storage/corrupt-store-recovery',
    'e2e/cluster/member-vs-etcd',
    'e2e/cluster/member-changes',
  ],
  ...[
    'crash/membership',
    'crash/crash-points-cluster',
    'e2e/cli/kvctl-survives',
    'e2e/etcd-api/lease',
    'e2e/etcd-api/other-clients',
  ],
  ...[
    'e2e/standby/standby-faults',
    'e2e/standby/standby-frozen-leader',
    'e2e/storage/quota',
    'e2e/cluster/cluster',
    'e2e/storage/space',
  ],
  ...[
    'e2e/dashboard/dashboard',
    'e2e/fleet/fleet-operations',
    'e2e/backup/etcd-files',
    'e2e/cluster/bootstrap',
    'e2e/package/api-reference',
  ],
  ...['crash/lease-chaos', 'differential/sequences', 'crash/watch-chaos'],
  ...['differential/membership', 'differential/users', 'sim/coverage', 'sim/swarm'],
];

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const ranks = new Map(longest.map((name, rank) => [`/test/${name}.test.ts`, rank]));
    const rankOf = ({ moduleId }: TestSpecification): number =>
      ranks.get(moduleId.slice(moduleId.lastIndexOf('/test/'))) ?? longest.length;
    // A worker is reused only if the next file belongs to the same project.
    const byProject = (a: TestSpecification, b: TestSpecification): number =>
      a.project.name.localeCompare(b.project.name);
    return (await super.sort(files)).toSorted((a, b) => rankOf(a) - rankOf(b) || byProject(a, b));
  }
}
