/**
 * Starts equivalent three-member clusters of kvd and etcd, and normalizes command output so that
 * the two can be compared. Members are numbered in id order, and member 0 is the leader.
 *
 * Values that necessarily differ are replaced with placeholders: cluster and member ids, ports,
 * member names, the Raft term and indexes (etcd bootstraps with different entries), store sizes,
 * the version and call durations.
 */
import {
  AlarmResponse,
  type Codec,
  DeleteRangeResponse,
  MemberListResponse,
  PutResponse,
  RangeResponse,
} from '@quorate/proto';
import { type ByteResult, neutralEnvironment, runBytes } from '../cli/byte-command.ts';
import { RawClient } from '../clients/raw-client.ts';
import { type EtcdInstallation, EtcdProcess } from './etcd-process.ts';
import { calm, KvdCluster, waitFor } from './kvd-process.ts';

/** One member as a client sees it. */
interface Member {
  readonly endpoint: string;
  readonly id: bigint;
}

/** A running cluster with its members sorted by id. */
export interface Twin {
  readonly members: readonly Member[];
  readonly clusterId: bigint;
  /** Returns log output to include in a failure message. */
  log(): string;
  close(): Promise<void>;
}

/** Starts three kvd members and waits for a leader. */
export async function kvdTwin(etcdctl: string, flags: readonly string[] = []): Promise<Twin> {
  const cluster = await KvdCluster.start(3, [...calm, ...flags]);
  const log = (): string => cluster.members.map((member) => `${member.options.name}: ${member.log()}`).join('\n');
  return settled(etcdctl, cluster.endpoints, { log, close: () => cluster.close() });
}

/** Starts three etcd members and waits for a leader. */
export async function etcdTwin(
  etcdctl: string,
  server: EtcdInstallation,
  flags: readonly string[] = [],
): Promise<Twin> {
  const members = await EtcdProcess.startCluster(3, server, [...calm, ...flags]);
  const close = async (): Promise<void> => {
    for (const member of members) member.stop();
  };
  const endpoints = members.map(({ endpoint }) => endpoint);
  const twin = await settled(etcdctl, endpoints, { log: () => '', close });
  // etcd sets its storage version several seconds after startup and reports 3.5 until then.
  await waitFor('stores with a version', 30_000, async () => {
    const states = await Promise.all(endpoints.map(stateOf));
    return states.every(({ storageVersion }) => ['', `${server.minor}.0`].includes(storageVersion)) || undefined;
  });
  return twin;
}

async function settled(
  etcdctl: string,
  endpoints: readonly string[],
  rest: Pick<Twin, 'log' | 'close'>,
): Promise<Twin> {
  try {
    const states = await Promise.all(endpoints.map(stateOf));
    const members = states.sort((a, b) => (a.id < b.id ? -1 : 1));
    const { id } = members[0]!;
    const transfer = [etcdctl, '--endpoints', endpoints.join(','), 'move-leader', id.toString(16)];
    await waitFor('the first member to lead', 30_000, async () => {
      const leaders = await Promise.all(endpoints.map(async (endpoint) => (await stateOf(endpoint)).leader));
      if (leaders.every((leader) => leader === id)) return true;
      await runBytes(transfer, { env: { ...neutralEnvironment(), ETCDCTL_API: '3' } });
      return undefined;
    });
    return { members, clusterId: members[0]!.clusterId, ...rest };
  } catch (error) {
    const log = rest.log();
    await rest.close();
    throw new Error(`the cluster did not settle\n${log}`, { cause: error });
  }
}

interface State extends Member {
  readonly clusterId: bigint;
  readonly leader: bigint;
  readonly storageVersion: string;
}

async function stateOf(endpoint: string): Promise<State> {
  const client = new RawClient(endpoint);
  try {
    const { header, leader, storageVersion } = await client.status();
    return { endpoint, id: header!.memberId, clusterId: header!.clusterId, leader, storageVersion };
  } finally {
    client.close();
  }
}

/**
 * Normalizes the output of the command `args` by masking everything that can differ between the
 * clusters.
 */
export function normalize(result: ByteResult, twin: Twin, args: readonly string[]): ByteResult {
  const decoded = args.includes('protobuf') ? protobufText(result.stdout, args) : result.stdout;
  const inOrder = isAbout('health', args) ? sortedLines : (text: string): string => text;
  return {
    code: result.code,
    stdout: inOrder(leveledText(decoded, twin, args)),
    stderr: inOrder(leveledText(withoutDiagnostics(result.stderr), twin, args)),
  };
}

/** Returns whether the command contains `word` or an abbreviation of it. */
function isAbout(word: string, args: readonly string[]): boolean {
  return args.some((arg) => arg.length >= 3 && word.startsWith(arg));
}

/**
 * Removes the Go client's log lines and panic traces, which contain timestamps and memory
 * addresses.
 */
function withoutDiagnostics(stderr: string): string {
  return stderr
    .replace(/^(?:\{"level":.*|Warning: endpoint .*)\n/gm, '')
    .replace(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+ /gm, '')
    .replace(/^goroutine 1 \[running\]:[\s\S]*$/m, '<trace>');
}

function leveledText(text: string, twin: Twin, args: readonly string[]): string {
  let out = text;
  for (const [i, { id, endpoint }] of twin.members.entries()) {
    out = replaceId(out, id, `<member ${i}>`).replaceAll(endpoint, `<client ${i}>`);
  }
  out = replaceId(out, twin.clusterId, '<cluster>');
  out = out
    .replace(/\b\d+(?:\.\d+)?(?:ns|\xc2\xb5s|ms|s)\b/g, '<time>')
    .replace(/("raft_term":|"raftTerm":|"RaftTerm" : )\d+/g, '$1<term>')
    .replace(/("raft(?:Applied)?Index":|"Raft(?:Applied)?Index" : )\d+/g, '$1<index>')
    .replace(/("dbSize(?:InUse)?":|"DBSize(?:InUse)?" : )\d+/g, '$1<size>')
    .replace(/("version":|"Version" : )"3\.\d+\.\d+"/g, '$1<version>');
  out = withEvenAlarms(out);
  if (isAbout('member', args)) out = leveledMembers(out);
  if (isAbout('status', args)) out = out.split('\n').map(leveledStatusRow).join('\n');
  // Column widths depend on the cell contents.
  return args.includes('table')
    ? out
        .replace(/ +/g, ' ')
        .replace(/-+/g, '-')
        .replace(/(?:\xe2\x94\x80)+/g, '-')
    : out;
}

/** Normalizes the spacing in alarm text, which depends on the etcd build since 3.7. */
export function withEvenAlarms(text: string): string {
  return text.replace(/ {2}alarm:/g, ' alarm:').replace(/(alarm:[A-Z]+) /g, '$1');
}

/** Replaces an id in both its decimal and hex forms. */
function replaceId(text: string, id: bigint, by: string): string {
  return text.replace(new RegExp(`\\b(?:${id}n?|${id.toString(16)})\\b`, 'g'), by);
}

/**
 * Masks member names and peer ports, which follow the random order of the ids. Other tests check
 * which address belongs to which member.
 */
function leveledMembers(text: string): string {
  return text.replace(/\bm[1-3]\b/g, '<name>').replace(/http:\/\/127\.0\.0\.1:\d+/g, '<peer>');
}

/**
 * Masks by column: `endpoint, id, version, size, leader, learner, term, index, applied index,
 * errors`.
 */
const statusMasks: ReadonlyMap<number, string> = new Map([
  [2, '<version>'],
  [3, '<size>'],
  [6, '<term>'],
  [7, '<index>'],
  [8, '<index>'],
]);
/**
 * Masks for the layout of 3.6 and later, which adds the storage version after the version, the
 * bytes in use, a percentage and the quota after the size, and downgrade columns at the end.
 */
const longStatusMasks: typeof statusMasks = new Map([
  [2, '<version>'],
  [4, '<size>'],
  [5, '<size>'],
  [6, '<share>'],
  [10, '<term>'],
  [11, '<index>'],
  [12, '<index>'],
]);

/** Masks a status row in either comma-separated or table format. */
function leveledStatusRow(row: string): string {
  if (!row.includes('<client') || row.includes('"')) return row;
  const inTable = row.startsWith('|') || row.startsWith('\xe2\x94\x82');
  const cells = inTable ? row.split(/\||\xe2\x94\x82/).slice(1, -1) : row.split(', ');
  const masks = cells.length > 12 ? longStatusMasks : statusMasks;
  const masked = cells.map((cell, i) => (masks.get(i) ?? cell).trim());
  return inTable ? `| ${masked.join(' | ')} |` : masked.join(', ');
}

/** Sorts output whose order depends on when the responses arrive. */
function sortedLines(text: string): string {
  return text
    .replaceAll('},{', '},\n{')
    .replace(/^\[|\]\n$/g, '')
    .replace(/,$/gm, '')
    .split('\n')
    .sort()
    .join('\n');
}

const responses: Readonly<Record<string, Codec<unknown>>> = {
  get: RangeResponse,
  put: PutResponse,
  del: DeleteRangeResponse,
  member: MemberListResponse,
  alarm: AlarmResponse,
};

/** Decodes a protobuf message to text so that its ids can be masked. */
function protobufText(bytes: string, args: readonly string[]): string {
  const codec = args.map((word) => responses[word]).find((found) => found !== undefined);
  if (codec === undefined || bytes === '') return bytes;
  const text = JSON.stringify(codec.decode(Buffer.from(bytes, 'latin1')), undefined, 1);
  return text.replace(/("raftTerm": )\d+/, '$1<term>');
}
