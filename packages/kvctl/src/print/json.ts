/**
 * The `json` format, which matches Go's encoding/json output for etcd's generated structs. Field
 * names and order follow the .proto files, and default values are omitted. Bytes are base64, enums
 * are numbers, and a oneof is a nested object under its capitalized name. 64-bit integers are
 * printed exactly, which JSON.stringify cannot do.
 */
import { formatId } from '@quorate/base';
import {
  type Codec,
  Event,
  type FieldInfo,
  HashKVResponse,
  isExtension,
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseTimeToLiveResponse,
  Member,
  MemberListResponse,
  ResponseHeader,
  StatusResponse,
  WatchResponse,
} from '@quorate/proto';
import type { StandbyGroupSummary, StandbyMachineSummary, StandbySettings } from '@quorate/standby';
import { type ByteString, fromText, toBytes, toText } from '../text/bytes.ts';
import { formatDuration } from '../text/duration.ts';
import type { EndpointHealth, Output, Printer } from './reports.ts';

/**
 * The field names of `kvctl standby -w json`, where they differ from the library's. A monitoring
 * script sees no error if a field is renamed, only no problems, so these names never change, nor does
 * `troubles` in a summary.
 */
const settingFields: Readonly<Record<string, string>> = {
  failback: 'takeBack',
  failbackDelay: 'takeBackDelay',
  colocation: 'beside',
  antiAffinity: 'apart',
  spread: 'fewest',
} satisfies Partial<Record<keyof StandbySettings, string>>;

/** Creates the printer for reports, which are results other than a single API response. */
export function jsonPrinter(output: Output): Printer {
  const line = (json: ByteString): void => output.out(`${json}\n`);
  const plain = (value: unknown): void => line(fromText(JSON.stringify(value)));
  return {
    endpointHealth: (list) => line(array(list.map(healthJson))),
    endpointStatus: (list) =>
      line(array(list.map(({ endpoint, status }) => pair(endpoint, 'Status', messageJson(StatusResponse, status))))),
    endpointHashKv: (list) =>
      line(array(list.map(({ endpoint, hash }) => pair(endpoint, 'HashKV', messageJson(HashKVResponse, hash))))),
    snapshotStatus: plain,
    fileHashKv: plain,
    verify: plain,
    consistency: plain,
    backupParts: plain,
    backupChanges: (changes) => {
      for (const change of changes) plain({ ...change, key: toBytes(change.key).toString('base64') });
    },
    queueStatus: plain,
    queueJobs: (jobs) => {
      for (const job of jobs) plain(job);
    },
    queueChange: ({ action, count }) => plain({ [action]: count }),
    standbyStatus: (status) => plain({ ...status, settings: settingsJson(status.settings) }),
    standbyOverview: ({ groups, machines, ...overview }) =>
      plain({ ...overview, groups: groups.map(summaryJson), machines: machines.map(summaryJson) }),
    standbyMove: plain,
    standbyActive: plain,
    standbyOrder: plain,
    standbySettings: (settings) => plain(settingsJson(settings)),
  };
}

/**
 * Formats a response like etcdctl, which prints the etcd client's wrapper type for some messages.
 */
export function jsonResponse<T>(codec: Codec<T>, message: T, { hex }: { readonly hex: boolean }): ByteString {
  const special =
    specialResponses.get(codec) ?? (hex && codec === (MemberListResponse as unknown) ? hexMemberList : undefined);
  return `${special?.(message as never) ?? messageJson(codec, message)}\n`;
}

const specialResponses: ReadonlyMap<unknown, (message: never) => ByteString> = new Map<
  unknown,
  (message: never) => ByteString
>([
  [WatchResponse, watchJson],
  [
    LeaseGrantResponse,
    ({ header, id, ttl }: LeaseGrantResponse) => leaseJson(header, { ID: signed(id), TTL: ttl, Error: '""' }),
  ],
  [
    LeaseTimeToLiveResponse,
    ({ header, id, ttl, grantedTTL, keys }: LeaseTimeToLiveResponse) =>
      leaseJson(header, { id: signed(id), ttl, 'granted-ttl': grantedTTL, keys: keysJson(keys) }),
  ],
  [
    LeaseLeasesResponse,
    ({ header, leases }: LeaseLeasesResponse) =>
      leaseJson(header, { leases: array(leases.map(({ id }) => `{"id":${signed(id)}}`)) }),
  ],
  [
    LeaseKeepAliveResponse,
    ({ header, id, ttl }: LeaseKeepAliveResponse) => leaseJson(header, { ID: signed(id), TTL: ttl }),
  ],
]);

/** Formats a message as Go would, in UTF-8 bytes. */
export function messageJson<T>(codec: Codec<T>, message: T): ByteString {
  const values = message as Readonly<Record<string, unknown>>;
  const members: ByteString[] = [];
  const oneofs = new Set<string>();
  for (const field of codec.fields) {
    if (isExtension(field)) continue;
    if (field.oneof === undefined) {
      const json = fieldJson(field, values[field.property]);
      if (json !== undefined) members.push(`"${field.name}":${json}`);
    } else if (!oneofs.has(field.oneof)) {
      oneofs.add(field.oneof);
      members.push(`"${capitalized(field.oneof)}":${oneofJson(codec, field.oneof, values)}`);
    }
  }
  return `{${members.join(',')}}`;
}

/** Quotes a string like Go's encoding/json, which makes it safe to embed in HTML. */
export function stringJson(text: string): ByteString {
  const json = JSON.stringify(text).replace(/[<>&\u2028\u2029]/g, (char) => `\\u${hex4(char)}`);
  return fromText(json);
}

function oneofJson<T>(codec: Codec<T>, oneof: string, values: Readonly<Record<string, unknown>>): ByteString {
  const set = codec.fields.find((field) => field.oneof === oneof && values[field.property] !== undefined);
  if (set === undefined) return 'null';
  const json = fieldJson(set, values[set.property]);
  return json === undefined ? '{}' : `{"${set.name}":${json}}`;
}

/** Formats a field, or returns undefined if Go would omit it. */
function fieldJson(field: FieldInfo, value: unknown): ByteString | undefined {
  if (field.repeated) {
    const list = value as readonly unknown[];
    return list.length === 0 ? undefined : array(list.map((item) => valueJson(field, item)));
  }
  const isDefault = value === undefined || value === '' || value === 0 || value === 0n || value === false;
  const isEmpty = field.kind === 'bytes' && (value as Buffer).length === 0;
  return isDefault || isEmpty ? undefined : valueJson(field, value);
}

function valueJson(field: FieldInfo, value: unknown): ByteString {
  switch (field.kind) {
    case 'message':
      return messageJson(field.message!(), value);
    case 'bytes':
      return `"${(value as Buffer).toString('base64')}"`;
    case 'string':
      return stringJson(value as string);
    case 'int64':
      return typeof value === 'bigint' ? String(BigInt.asIntN(64, value)) : String(value);
    default:
      return String(value);
  }
}

/** Formats a watch response as the etcd client's struct, with its Go field names. */
function watchJson({ header, events, compactRevision, canceled, created, cancelReason }: WatchResponse): ByteString {
  const parts = [
    `"Header":${messageJson(ResponseHeader, header ?? ResponseHeader.create())}`,
    `"Events":${array(events.map((event) => messageJson(Event, event)))}`,
    `"CompactRevision":${compactRevision}`,
    `"Canceled":${canceled}`,
    `"Created":${created}`,
    `"CancelReason":${stringJson(cancelReason)}`,
  ];
  return `{${parts.join(',')}}`;
}

/** Formats a lease response as the etcd client's struct, which inlines the header fields. */
function leaseJson(
  header: ResponseHeader | undefined,
  own: Readonly<Record<string, ByteString | number | bigint>>,
): ByteString {
  const inlined = header === undefined ? '' : messageJson(ResponseHeader, header).slice(1, -1);
  const parts = Object.entries(own).map(([name, json]) => `"${name}":${json}`);
  return `{${[...(inlined === '' ? [] : [inlined]), ...parts].join(',')}}`;
}

function keysJson(keys: readonly Buffer[]): ByteString {
  return keys.length === 0 ? 'null' : array(keys.map((key) => `"${key.toString('base64')}"`));
}

/** Converts a lease ID to the signed value that Go prints. */
function signed(id: bigint): bigint {
  return BigInt.asIntN(64, id);
}

/** Formats `member list --hex` like etcdctl, with IDs first and as hex strings. */
function hexMemberList({ header, members }: MemberListResponse): ByteString {
  const first = header === undefined ? [] : [`"header":${hexIdsFirst(ResponseHeader, header)}`];
  return `{${[...first, `"members":${array(members.map((member) => hexIdsFirst(Member, member)))}`].join(',')}}`;
}

function hexIdsFirst<T>(codec: Codec<T>, message: T): ByteString {
  const values = message as Readonly<Record<string, unknown>>;
  const ids: ByteString[] = [];
  const others: ByteString[] = [];
  for (const field of codec.fields) {
    const value = values[field.property];
    if (field.bigint !== undefined) {
      ids.push(`"${field.name}":"${formatId(value as bigint)}"`);
      continue;
    }
    const json = fieldJson(field, value);
    if (json !== undefined) others.push(`"${field.name}":${json}`);
  }
  return `{${[...ids, ...others].join(',')}}`;
}

function healthJson({ endpoint, healthy, tookMs, error }: EndpointHealth): ByteString {
  const failure = error === '' ? '' : `,"error":${stringJson(toText(error))}`;
  return `{"endpoint":${stringJson(endpoint)},"health":${healthy},"took":"${formatDuration(tookMs)}"${failure}}`;
}

function pair(endpoint: string, name: string, json: ByteString): ByteString {
  return `{"Endpoint":${stringJson(endpoint)},"${name}":${json}}`;
}

function array(items: readonly ByteString[]): ByteString {
  return `[${items.join(',')}]`;
}

function settingsJson(settings: StandbySettings): object {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [settingFields[name] ?? name, value]));
}

function summaryJson({ problems, ...summary }: StandbyGroupSummary | StandbyMachineSummary): object {
  return { ...summary, troubles: problems };
}

function capitalized(name: string): string {
  return name.slice(0, 1).toUpperCase() + name.slice(1);
}

function hex4(char: string): string {
  return char.charCodeAt(0).toString(16).padStart(4, '0');
}
