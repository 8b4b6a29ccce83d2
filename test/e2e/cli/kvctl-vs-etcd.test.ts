/**
 * Runs every command line of the table through kvctl and etcdctl, each against its own identical
 * etcd. Output and exit codes must match byte for byte, for every installed etcd version.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { neutralEnvironment, runBytes } from '../../support/cli/byte-command.ts';
import { runEtcdctl } from '../../support/cli/etcdctl.ts';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { type EtcdInstallation, EtcdProcess, needsEtcd, newestEtcds } from '../../support/servers/etcd-process.ts';
import { kvctlProgram } from '../../support/servers/kvd-process.ts';
import {
  alarmCases,
  type CtlCase,
  type CtlResult,
  checkCases,
  clusterCases,
  ctlCases,
  leaseCases,
  masked,
  maskedStatus,
  maskedStatusCell,
  quotaCases,
  replaced,
} from './ctl-cases.ts';

const installations = newestEtcds();
const newest = installations.at(-1)!;
/** Both servers use the same value, so that their ids are equal. */
const peerUrl = 'http://127.0.0.1:2380';

/** A port that is always closed. */
const deadEndpoint = '127.0.0.1:1';

function runCase({ etcdctl }: EtcdInstallation, line: CtlCase, target: string): Promise<CtlResult> {
  return runEtcdctl(etcdctl, ['--endpoints', target, ...line.args], line);
}

function targetOf({ endpoints }: CtlCase, endpoint: string): string {
  if (endpoints === undefined) return endpoint;
  return endpoints === 'dead' ? deadEndpoint : `${deadEndpoint},${endpoint}`;
}

/** Reduces a result to the parts that are compared. */
function comparable(line: CtlCase, result: CtlResult, endpoint: string): unknown {
  const named = replaced(
    replaced(masked(result), endpoint.slice(endpoint.lastIndexOf(':')), ':PORT'),
    deadEndpoint,
    'DEAD',
  );
  const stdout = asciiBoxes(named.stdout);
  switch (line.compared ?? 'all') {
    case 'rejection':
      return { code: named.code, rejection: named.stderr.split('\n', 1)[0]!.replace('"etcdctl"', '"kvctl"') };
    case 'status':
      return { ...named, stdout: statusColumns(line, stdout) };
    default:
      return { ...named, stdout: withoutZeroRevision(line, oneSpaced(stdout)), stderr: withoutHint(named.stderr) };
  }
}

/** Removes the advice that kvctl prints before etcdctl's error about a full store. */
function withoutHint(stderr: string): string {
  return stderr.replace(/^Hint: the store has reached its quota.*?\n(?=Error: .*database space exceeded)/s, '');
}

/**
 * Debian builds etcdctl 3.5 with a table library that draws different borders than the official
 * releases.
 */
function asciiBoxes(stdout: string): string {
  return Buffer.from(stdout, 'latin1')
    .toString()
    .replace(/[┌┬┐├┼┤└┴┘]/g, '+')
    .replaceAll('─', '-')
    .replaceAll('│', '|');
}

/** Go's protobuf library varies the whitespace of its text format between builds. */
function oneSpaced(stdout: string): string {
  return stdout.replace(/(memberID:\d+) +(alarm:\w+)( ?)$/gm, '$1 $2');
}

/** Since 3.6, the fields format omits the revision of responses that have none. */
function withoutZeroRevision(line: CtlCase, stdout: string): string {
  return line.args.includes('member') ? stdout.replace('"Revision" : 0\n', '') : stdout;
}

/** 3.7 prints it only in the header. */
const secondTerm = /^"RaftTerm" : .*\n(?="RaftAppliedIndex")/gm;
const newFields = /^"(?:StorageVersion|DBSizeInUse|DBSizeQuota|DowngradeTargetVersion|DowngradeEnabled)" : .*\n/gm;

/** Removes the status fields that were added in 3.6 or depend on timing. */
function statusColumns({ args }: CtlCase, stdout: string): unknown {
  if (args.includes('fields')) return maskedStatus(stdout.replace(newFields, '').replace(secondTerm, ''));
  if (args.includes('json')) return maskedStatus(stdout);
  const rows = stdout.split('\n').filter((row) => row !== '' && !row.startsWith('+'));
  if (!args.includes('table')) return rows.map((row) => oldCells(row.split(', ')));
  return rows.map((row) => oldCells(row.split('|').slice(1, -1)));
}

const columns = (
  'endpoint,ID,version,storage version,db size,in use,percentage not in use,quota,is leader,is learner,' +
  'raft term,raft index,raft applied index,errors,downgrade target version,downgrade enabled'
).split(',');
const isNew = (column: string): boolean => /storage version|in use|quota|downgrade/.test(column);
const oldColumns = columns.filter((column) => !isNew(column));

function oldCells(cells: readonly string[]): string[] {
  const names = cells.length === columns.length ? columns : oldColumns;
  return cells.flatMap((cell, i) => (isNew(names[i]!) ? [] : [maskedStatusCell(cell, names[i]!)]));
}

function nameOf({ args, stdin, env, endpoints }: CtlCase): string {
  const words = args.map((word) =>
    /^[\x21-\x7e]+$/.test(word) && word.length < 40 ? word : JSON.stringify(word.slice(0, 40)),
  );
  const input = stdin === undefined ? '' : ` < ${JSON.stringify(stdin.slice(0, 60))}`;
  const variables = Object.entries(env ?? {})
    .map(([name, value]) => `${name}=${value} `)
    .join('');
  return `${variables}${words.join(' ')}${input}${endpoints === undefined ? '' : ` at ${endpoints}`}`;
}

/** The leases granted by one of the two servers, whose ids are random. */
class Leases {
  readonly #ids: bigint[] = [];

  /** `$0` stands for the first lease. */
  filledIn(line: CtlCase): CtlCase {
    const args = line.args.map((word) => {
      const id = /^\$\d+$/.test(word) ? this.#ids[Number(word.slice(1))] : undefined;
      return id === undefined ? word : id.toString(16);
    });
    return { ...line, args };
  }

  /**
   * Replaces lease ids and remaining TTLs in a result, and records any lease that the command
   * granted.
   */
  normalize({ args }: CtlCase, result: CtlResult): CtlResult {
    const id = args.includes('grant') ? grantedId(result.stdout) : undefined;
    if (id !== undefined) this.#ids.push(id);
    return { code: result.code, stdout: this.#text(result.stdout), stderr: this.#text(result.stderr) };
  }

  #text(text: string): string {
    let out = text
      .replace(/remaining\(\d+s\)/g, 'remaining(<left>)')
      .replace(/("ttl":|"TTL" : )(?:59\d|600)\b/g, '$1<left>');
    for (const [n, id] of this.#ids.entries()) {
      out = out.replaceAll(id.toString(16).padStart(16, '0'), `<lease ${n}>`).replaceAll(String(id), `<lease ${n}>`);
    }
    // etcd lists keys in the order of a Go map.
    const sorted = (list: string, by: string): string => list.split(by).sort().join(by);
    return out
      .replace(/(attached keys\(\[)(.*)\]/, (_, before: string, keys: string) => `${before}${sorted(keys, ' ')}]`)
      .replace(/("keys":\[)(.*)\]/, (_, before: string, keys: string) => `${before}${sorted(keys, ',')}]`)
      .replace(/(?:^"Key" : .*\n)+/m, (keys) => sorted(keys, '\n'));
  }
}

function grantedId(stdout: string): bigint | undefined {
  const found = /^lease ([0-9a-f]{16}) granted/.exec(stdout)?.[1];
  const decimal = /"ID"(?:| ): ?(\d+)/.exec(stdout)?.[1];
  return found !== undefined ? BigInt(`0x${found}`) : decimal !== undefined ? BigInt(decimal) : undefined;
}

function compareAll(installation: EtcdInstallation, cases: readonly CtlCase[], flags: readonly string[]): void {
  let theirs: EtcdProcess | undefined;
  let ours: EtcdProcess | undefined;
  const theirLeases = new Leases();
  const ourLeases = new Leases();

  beforeAll(async () => {
    theirs = await EtcdProcess.start({ installation, flags, peerUrl });
    ours = await EtcdProcess.start({ installation, flags, peerUrl });
  });
  afterAll(() => {
    theirs?.stop();
    ours?.stop();
  });

  // The commands run in order, and each depends on the earlier ones.
  test.each(cases.map((line) => [nameOf(line), line] as const))('%s', async (_name, line) => {
    const their = theirs!.endpoint;
    const our = ours!.endpoint;
    const [expected, actual] = await Promise.all([
      runCase(installation, theirLeases.filledIn(line), targetOf(line, their)).then((result) =>
        theirLeases.normalize(line, result),
      ),
      runKvctlHere(ourLeases.filledIn(line), targetOf(line, our)).then((result) => ourLeases.normalize(line, result)),
    ]);
    const { kvctlDiffers: difference } = line;
    if (difference?.from.includes(installation.minor) !== true) {
      expect(comparable(line, actual, our)).toEqual(comparable(line, expected, their));
      return;
    }
    const { code, stdout = /^$/, stderr = /^$/ } = difference.kvctl;
    expect(actual).toEqual({ code, stdout: expect.stringMatching(stdout), stderr: expect.stringMatching(stderr) });
    expect(comparable(line, actual, our), 'there is no difference any more').not.toEqual(
      comparable(line, expected, their),
    );
  });
}

for (const installation of installations) {
  describe(`like etcdctl ${installation.version}`, needsEtcd, () => {
    compareAll(installation, [...ctlCases, ...checkCases], []);
  });
  describe(`like etcdctl ${installation.version} with leases`, needsEtcd, () => {
    compareAll(installation, leaseCases, []);
  });
  describe(`like etcdctl ${installation.version} with a full store`, needsEtcd, () => {
    compareAll(installation, quotaCases, ['--quota-backend-bytes', '200000']);
  });
}

describe('a cluster of three', needsEtcd, () => {
  let members: EtcdProcess[] = [];
  beforeAll(async () => {
    members = await EtcdProcess.startCluster(3, newest);
  });
  afterAll(() => {
    for (const member of members) member.stop();
  });

  /**
   * Both programs use the same members, because these commands are read-only. Health is printed in
   * response order.
   */
  test.each([
    ...['simple', 'json', 'table', 'fields', 'protobuf'].map((format) => `member list -w ${format}`),
    ...['simple', 'json', 'table', 'fields'].map((format) => `endpoint status --cluster -w ${format}`),
    'endpoint health --cluster',
    'endpoint health',
    'endpoint status',
    'get nothing -w fields',
  ])('%s', async (words) => {
    const line: CtlCase = { args: words.split(' '), ...(words.includes('status') ? { compared: 'status' } : {}) };
    // If the output names the responding member, only one member is queried.
    const asked = words.startsWith('endpoint') ? members : members.slice(0, 1);
    const target = asked.map(({ endpoint }) => endpoint).join(',');
    const expected = comparable(line, await runCase(newest, line, target), target);
    const actual = comparable(line, await runKvctlHere(line, target), target);
    expect(words.includes('health') ? inLines(actual) : actual).toEqual(
      words.includes('health') ? inLines(expected) : expected,
    );
  });

  test('commands work with one follower down, and report it', async () => {
    const target = members.map(({ endpoint }) => endpoint).join(',');
    const run = (words: string): Promise<CtlResult> => runKvctlHere({ args: words.split(' ') }, target);
    const status = await run('endpoint status');
    const leader = /^(\S+), .*%, [^,]+, true,/m.exec(status.stdout)![1];
    const dead = members.find(({ endpoint }) => endpoint !== leader)!;
    await dead.kill();
    for (let i = 0; i < 4; i += 1) expect(await run(`put key-${i} value`)).toMatchObject({ code: 0, stdout: 'OK\n' });
    expect(await run('get key- --prefix --print-value-only')).toMatchObject({ stdout: 'value\n'.repeat(4) });
    const health = await run('endpoint health --command-timeout 2s');
    expect(health.code).toBe(1);
    expect(health.stderr).toContain(
      `${dead.endpoint} is unhealthy: failed to commit proposal: context deadline exceeded\n`,
    );
    expect(health.stdout.match(/ is healthy/g)).toHaveLength(2);
    await dead.up();
    expect(await run('endpoint health')).toMatchObject({ code: 0, stderr: '' });
  });
});

function inLines(result: unknown): string[] {
  return String((result as CtlResult).stdout)
    .split('\n')
    .sort();
}

describe('every flag of etcdctl', needsEtcd, () => {
  const helpOf = async (words: readonly string[]): Promise<string> =>
    (await runEtcdctl(newest.etcdctl, [...words, '--help'])).stdout;
  /** Matches `-w, --write-out` without its description. */
  const flagsIn = (help: string): string[] => help.match(/^ +(?:-\w, )?--[\w-]+/gm)!.map((flag) => flag.trim());

  /** Up to 3.6, etcdctl's help lists all commands. Later versions list them per group. */
  const commandsBelow = async (group: readonly string[]): Promise<string[]> => {
    const help = await helpOf(group);
    const whole = [...help.matchAll(/^\t([a-z][\w -]*?)\t/gm)].map(([, name]) => name!.trim());
    if (whole.length > 0) return whole;
    const names = [...help.matchAll(/^ {2}([a-z][\w-]*) +[A-Za-z]/gm)].map(([, name]) => name!);
    const commands = names.filter((name) => name !== 'etcdctl').map((name) => [...group, name]);
    const below = await Promise.all(commands.map(commandsBelow));
    return commands.flatMap((words, i) => (below[i]!.length > 0 ? below[i]! : [words.join(' ')]));
  };

  test('exists in kvctl', async () => {
    const commands = await commandsBelow([]);
    expect(commands).toContain('snapshot save');
    const others = /^(?:completion |help$|options$)/;
    for (const name of commands.filter((command) => !others.test(command))) {
      const words = name.split(' ');
      const [theirs, ours] = await Promise.all([helpOf(words), runKvctlHere({ args: [...words, '--help'] }, 'a:1')]);
      expect(flagsIn(ours.stdout), name).toEqual(expect.arrayContaining(flagsIn(theirs)));
    }
    if (!commands.includes('options')) return;
    const [{ stdout: theirs }, ours] = await Promise.all([
      runEtcdctl(newest.etcdctl, ['options']),
      runKvctlHere({ args: ['get', '--help'] }, 'a:1'),
    ]);
    expect(flagsIn(ours.stdout)).toEqual(expect.arrayContaining(flagsIn(theirs)));
  });
});

describe('the program', needsEtcd, () => {
  let etcd: EtcdProcess | undefined;
  beforeAll(async () => {
    etcd = await EtcdProcess.start({ installation: newest });
  });
  afterAll(() => etcd?.stop());

  const kvctl = (args: readonly string[], { stdin = '' }: { readonly stdin?: string } = {}): Promise<CtlResult> =>
    runBytes([process.execPath, kvctlProgram, '--endpoints', etcd!.endpoint, ...args], {
      stdin,
      env: neutralEnvironment(),
    });

  test('passes binary arguments through unchanged', async () => {
    expect(await kvctl(['put', '\xff\xfekey', 'value\x80'])).toEqual({ code: 0, stdout: 'OK\n', stderr: '' });
    expect(await kvctl(['get', '\xff', '--prefix'])).toEqual({
      code: 0,
      stdout: '\xff\xfekey\nvalue\x80\n',
      stderr: '',
    });
  });

  test('reads all of standard input', async () => {
    const value = Array.from({ length: 300_000 }, (_, i) => String.fromCharCode(i % 256)).join('');
    expect(await kvctl(['put', 'large'], { stdin: value })).toMatchObject({ code: 0, stdout: 'OK\n' });
    expect(await kvctl(['get', 'large', '--print-value-only'])).toMatchObject({ code: 0, stdout: `${value}\n` });
  });

  test('does not wait for input it does not need', async () => {
    const words = [kvctlProgram, '--endpoints', etcd!.endpoint, 'put', 'quick', 'v'];
    const child = spawn(process.execPath, words, { stdio: ['pipe', 'ignore', 'inherit'], timeout: 30_000 });
    const [code] = await once(child, 'exit');
    child.stdin!.end();
    expect(code).toBe(0);
    expect(await kvctl(['get', 'quick'])).toMatchObject({ stdout: 'quick\nv\n' });
  });

  test('rejects an unsupported output format before writing', async () => {
    expect(await kvctl(['put', 'unwritten', 'v', '-w', 'table'])).toEqual({
      code: 4,
      stdout: '',
      stderr: 'Error: table not supported as output format\n',
    });
    expect(await kvctl(['get', 'unwritten'])).toMatchObject({ stdout: '' });
  });

  test('exits quietly on a broken pipe', needs('head'), async () => {
    await kvctl(['put', 'long'], { stdin: 'x'.repeat(1_000_000) });
    const line = `${process.execPath} ${kvctlProgram} --endpoints ${etcd!.endpoint} get long | head -c 4`;
    const result = await runBytes(['bash', '--norc', '-c', `${line}; exit $\{PIPESTATUS[0]}`]);
    expect(result).toMatchObject({ stdout: 'long', stderr: '' });
  });

  test('writes all output to a slow reader', needs('wc'), async () => {
    await kvctl(['put', 'long'], { stdin: 'x'.repeat(1_000_000) });
    const line = `${process.execPath} ${kvctlProgram} --endpoints ${etcd!.endpoint} get long | (sleep 3; wc -c)`;
    expect(await runBytes(['bash', '--norc', '-c', line])).toMatchObject({ stdout: '1000006\n', stderr: '' });
  });

  test('fails when the output device is full', async () => {
    const line = `${process.execPath} ${kvctlProgram} --endpoints ${etcd!.endpoint} member list > /dev/full`;
    expect(await runBytes(['bash', '--norc', '-c', line])).toMatchObject({
      code: 1,
      stderr: 'Error: cannot write the output: ENOSPC: no space left on device, write\n',
    });
  });
});

test('the cluster cases include no command that only one program supports', () => {
  const names = [...clusterCases, ...alarmCases].map(nameOf);
  expect(new Set(names).size).toBe(names.length);
});
