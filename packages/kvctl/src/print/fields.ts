/**
 * The `fields` format: one `"Name" : value` line per field, with strings and bytes quoted as in Go.
 */
import { formatId } from '@quorate/base';
import { type Codec, type FieldInfo, ResponseHeader } from '@quorate/proto';
import { type ByteString, fromBytes, fromText } from '../text/bytes.ts';
import { formatDuration } from '../text/duration.ts';
import { quote } from '../text/quote.ts';
import { enumName } from './enum-name.ts';
import type { EndpointStatus, Output, Printer } from './reports.ts';

interface Options {
  /** Whether to print IDs in hex. */
  readonly hex: boolean;
  /** Prefix for field names. */
  readonly prefix?: string;
}

/** Creates the printer for reports, which are results other than a single API response. */
export function fieldsPrinter(output: Output, options: Options): Printer {
  const blocks = (texts: readonly ByteString[]): void => output.out(texts.map((text) => `${text}\n`).join(''));
  return {
    endpointHealth: (list) =>
      blocks(
        list.map(
          ({ endpoint, healthy, tookMs, error }) =>
            quoted('Endpoint', endpoint) +
            line('Health', healthy) +
            line('Took', formatDuration(tookMs)) +
            line('Error', error),
        ),
      ),
    endpointStatus: (list) => blocks(list.map((item) => statusText(item, options))),
    endpointHashKv: (list) =>
      blocks(
        list.map(
          ({ endpoint, hash }) =>
            headerText(hash.header, options) +
            quoted('Endpoint', endpoint) +
            line('Hash', hash.hash) +
            line('HashRevision', hash.hashRevision),
        ),
      ),
    snapshotStatus: ({ hash, revision, totalKey, totalSize, version }) =>
      output.out(
        line('Hash', hash) +
          line('Revision', revision) +
          line('Keys', totalKey) +
          line('Size', totalSize) +
          line('Version', fromText(version)),
      ),
    fileHashKv: ({ hash, hashRevision, compactRevision }) =>
      output.out(line('Hash', hash) + line('Hash revision', hashRevision) + line('Compact revision', compactRevision)),
  };
}

/** Responses that etcdctl does not support in this format. */
const unsupported =
  /\.(?:AuthStatus|AuthUser(?:Get|List)|Member(?:Add|Remove|Update|Promote)|MoveLeader|Downgrade)Response$/;

export function hasFields({ name }: Pick<Codec<never>, 'name'>): boolean {
  return !unsupported.test(name);
}

/**
 * Fields that etcdctl prints for these messages, in order. Other messages print all fields in
 * declaration order.
 */
const shownFields: Readonly<Record<string, readonly string[]>> = {
  'etcdserverpb.LeaseGrantResponse': ['header', 'ID', 'TTL'],
  'etcdserverpb.WatchResponse': ['header', 'events'],
  'mvccpb.Event': ['type', 'prev_kv', 'kv'],
};
/** Messages that are followed by an empty line. */
const listItems: ReadonlySet<string> = new Set(['etcdserverpb.AlarmMember', 'etcdserverpb.Member']);
/** Name lists that are printed on one line. */
const nameLists: ReadonlySet<string> = new Set(['roles', 'users']);

/** Formats a response or a nested message. */
export function fieldsResponse<T>({ name, fields }: Codec<T>, message: T, options: Options): ByteString {
  const values = message as Readonly<Record<string, unknown>>;
  const isUnknown = fields.every(({ oneof, property }) => oneof !== undefined && values[property] === undefined);
  if (isUnknown && fields.length > 0) return quoted('Unknown', 'response');
  const shown = shownFields[name]?.map((one) => fields.find((field) => field.name === one)!) ?? fields;
  const texts = shown.map((field) => fieldText(field, values[field.property], options));
  return texts.join('') + (listItems.has(name) ? '\n' : '');
}

function fieldText(field: FieldInfo, value: unknown, options: Options): ByteString {
  if (field.name === 'header') return headerText(value as ResponseHeader | undefined, options);
  const name = (options.prefix ?? '') + goName(field.name);
  if (!field.repeated) return value === undefined ? '' : valueText(name, field, value, options);
  const list = value as readonly unknown[];
  if (nameLists.has(field.name)) {
    return `"${name}" :${list.map((one) => ` ${quote(fromText(one as string))}`).join('')}\n`;
  }
  return list.map((one) => valueText(name.replace(/s$/, ''), field, one, options)).join('');
}

function valueText(name: string, field: FieldInfo, value: unknown, options: Options): ByteString {
  switch (field.kind) {
    case 'message': {
      const prefix = field.name.startsWith('prev_') ? 'Prev' : '';
      return fieldsResponse(field.message!(), value, { ...options, prefix });
    }
    case 'bytes':
      return line(name, quote(fromBytes(value as Buffer)));
    case 'string':
      return quoted(name, value as string);
    case 'enum': {
      const text = enumName(field.enumeration!(), value as number);
      // etcdctl prints two spaces before a permission type, and renames the alarm field.
      if (name === 'PermType') return line(name, ` ${text}`);
      return line(name === 'Alarm' ? 'AlarmType' : name, text);
    }
    default:
      return line(name, typeof value === 'bigint' ? idText(field, value, options) : String(value));
  }
}

/** Formats an ID. Lease IDs are signed in decimal, and the lease of a key is zero-padded in hex. */
function idText({ name, kind }: FieldInfo, id: bigint, { hex }: Options): string {
  if (hex) return name === 'lease' ? formatId(id).padStart(16, '0') : formatId(id);
  return String(kind === 'int64' ? BigInt.asIntN(64, id) : id);
}

/**
 * Formats the header. The revision is omitted for responses that have none, such as member lists.
 */
function headerText(header: ResponseHeader | undefined, { hex }: Options): ByteString {
  const { clusterId, memberId, revision, raftTerm } = header ?? ResponseHeader.create();
  const id = (id: bigint): string => (hex ? formatId(id) : String(id));
  return (
    line('ClusterID', id(clusterId)) +
    line('MemberID', id(memberId)) +
    (revision > 0 ? line('Revision', revision) : '') +
    line('RaftTerm', raftTerm)
  );
}

function statusText({ endpoint, status }: EndpointStatus, options: Options): ByteString {
  return (
    headerText(status.header, options) +
    quoted('Version', status.version) +
    quoted('StorageVersion', status.storageVersion) +
    line('DBSize', status.dbSize) +
    line('DBSizeInUse', status.dbSizeInUse) +
    line('DBSizeQuota', status.dbSizeQuota) +
    line('Leader', status.leader) +
    line('IsLearner', status.isLearner) +
    line('RaftIndex', status.raftIndex) +
    line('RaftAppliedIndex', status.raftAppliedIndex) +
    line('Errors', `[${fromText(status.errors.join(' '))}]`) +
    quoted('Endpoint', endpoint) +
    quoted('DowngradeTargetVersion', status.downgradeInfo?.targetVersion ?? '') +
    line('DowngradeEnabled', status.downgradeInfo?.enabled ?? false)
  );
}

/** Converts a proto field name to its Go name, such as `create_revision` to `CreateRevision`. */
function goName(name: string): string {
  return name.replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
}

function line(name: string, value: ByteString | number | bigint | boolean): ByteString {
  return `"${name}" : ${value}\n`;
}

/** Formats a string field with Go quoting. */
function quoted(name: string, text: string): ByteString {
  return line(name, quote(fromText(text)));
}
