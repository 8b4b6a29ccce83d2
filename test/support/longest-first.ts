/**
 * Start order of the test files: longest first, so that no slow file is left running alone at the
 * end. The two timing-sensitive files are far enough apart that they do not overlap.
 */
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const longest: readonly string[] = [
  ...['sim/sample', 'sim/crash-replay'],
  ...['e2e/etcdctl-vs-etcd', 'e2e/kvctl-sessions-vs-etcd', 'e2e/install', 'e2e/previous-releases', 'e2e/kvctl-vs-etcd'],
  ...[
    'crash/crash-points',
    'crash/kill-cluster',
    'e2e/corrupt-store-recovery',
    'e2e/member-vs-etcd',
    'e2e/member-changes',
  ],
  ...['crash/membership', 'crash/crash-points-cluster', 'e2e/kvctl-survives', 'e2e/lease', 'e2e/other-clients'],
  ...['e2e/standby-faults', 'e2e/standby-frozen-leader', 'e2e/quota', 'e2e/cluster', 'e2e/space'],
  ...['e2e/dashboard', 'e2e/fleet-operations', 'e2e/etcd-files', 'e2e/bootstrap', 'e2e/api-reference'],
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
