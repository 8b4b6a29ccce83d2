/** Tests how the log and /health?verbose report problems to an operator on call. */
import { cpSync, renameSync, rmSync } from 'node:fs';
import { afterEach, expect, test } from 'vitest';
import { runKvctl } from '../../support/cli/kvctl.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const open: KvdCluster[] = [];
afterEach(async () => {
  for (const cluster of open.splice(0)) await cluster.close();
});

type LogFields = Readonly<Record<string, unknown>>;

/** Parses a log, in which every line must be JSON. */
function linesOf(member: KvdProcess): LogFields[] {
  return member
    .log()
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as LogFields);
}

/** Checks only errors, because a busy host can cause warnings. */
async function errorsOf(member: KvdProcess): Promise<readonly LogFields[]> {
  const response = await fetch(`http://${member.endpoint}/health?verbose`);
  const { problems } = (await response.json()) as { readonly problems: readonly LogFields[] };
  return problems.filter(({ level }) => level === 'error');
}

test('a member names the owner of a foreign data directory, and the peers that it cannot reach', async () => {
  const cluster = await KvdCluster.start(3);
  open.push(cluster);
  const [alone, mistaken, other] = cluster.members as [KvdProcess, KvdProcess, KvdProcess];
  expect(await errorsOf(alone)).toEqual([]);
  await mistaken.kill('SIGTERM');
  await other.kill('SIGTERM');

  const { directory, name } = mistaken.options;
  renameSync(directory, `${directory}.own`);
  cpSync(other.options.directory, directory, { recursive: true });
  mistaken.start();
  expect(await mistaken.exited()).toBe(1);
  expect(linesOf(mistaken).at(-1)).toMatchObject({
    level: 'error',
    error: expect.stringMatching(
      `holds the data of member ${other.options.name} .* is started as ${name}, .*: use the data directory of ${name}`,
    ),
    dataDir: directory,
  });

  const message = 'no leader, so writes are blocked: this member cannot reach a quorum';
  const said = await waitFor('the reason why there is no leader', 60_000, async () =>
    linesOf(alone).find(({ msg }) => msg === message),
  );
  expect(said).toMatchObject({ level: 'error', reached: 1, needed: 2 });
  for (const { options } of [mistaken, other]) {
    expect(said['unreachable']).toContain(`${options.name} (http://127.0.0.1:${options.peerPort}: `);
  }
  expect((await errorsOf(alone))[0]).toMatchObject({ problem: message });
});

test('a member reports that its files were deleted, and can still save a snapshot', async () => {
  const cluster = await KvdCluster.start(1);
  open.push(cluster);
  const [member] = cluster.members as [KvdProcess];
  const { endpoint, options } = member;
  await runKvctl(['--endpoints', endpoint, 'put', 'a', 'b']);
  rmSync(options.directory, { recursive: true });
  const error = await waitFor('the error', 60_000, async () => (await errorsOf(member))[0]);
  expect(error['problem']).toContain('the data files of this member were deleted');
  expect(error['path']).toBe(options.directory);
  const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
  expect(metrics).toContain(`quorate_files_deleted{path="${options.directory}"} 1`);

  const backup = `${options.directory}.backup`;
  expect(await runKvctl(['--endpoints', endpoint, 'snapshot', 'save', backup])).toMatchObject({ code: 0 });
  const { stdout } = await runKvctl(['snapshot', 'status', backup, '-w', 'json']);
  expect(JSON.parse(stdout)).toMatchObject({ totalKey: 1 });
});
