/**
 * Formats audit log lines. A line includes a request's keys, names and IDs, but never values or
 * passwords. A member may write 50,000 lines/s, so the JSON is built by string concatenation.
 */
import { isUtf8 } from 'node:buffer';
import type { PutRequest, RequestOp, TxnRequest } from '@quorate/proto';

/** A completed write request, as recorded in the audit log. */
export interface AuditRecord {
  /** Timestamp in RFC 3339 format, UTC. */
  readonly ts: string;
  /** RPC name, such as `DeleteRange`. */
  readonly method: string;
  readonly user: string;
  /** Client address. Empty for changes that the member initiated. */
  readonly address: string;
  /** JSON fields that identify the request's target, from {@link subjectOf}. */
  readonly subject: string;
  /** Keys that were written and deleted, if the subject does not already list them all. */
  readonly put?: readonly Buffer[] | undefined;
  readonly deleted?: readonly Buffer[] | undefined;
  /** Store revision after the request. */
  readonly revision: number | undefined;
  /** `OK`, or the error returned to the client. */
  readonly result: string;
}

/** Maximum number of keys listed in one field of a line. */
export const keysMax = 1_000;

export function auditLine(record: AuditRecord): string {
  const { ts, method, user, address, subject, put = [], deleted = [], revision, result } = record;
  const keys = (put.length > 0 ? field('put', put) : '') + (deleted.length > 0 ? field('deleted', deleted) : '');
  const at = revision === undefined ? '' : `,"revision":${revision}`;
  const caller = `"user":${quoted(user)},"address":${quoted(address)}`;
  return `{"ts":"${ts}","method":"${method}",${caller}${subject}${keys}${at},"result":${quoted(result)}}\n`;
}

/** Fast path of {@link subjectOf} for a put. */
export function subjectOfPut({ key, lease }: PutRequest): string {
  return `,"key":${keyJson(key)}${lease === 0n ? '' : `,"lease":"${lease}"`}`;
}

/** The keys and ranges that either branch of a rejected transaction would have written. */
export function subjectOfRejectedTxn(request: TxnRequest): string {
  const keys: Buffer[] = [];
  const ranges: Buffer[][] = [];
  const add = ({ requestPut: put, requestDeleteRange: del, requestTxn: txn }: RequestOp): void => {
    if (put !== undefined) keys.push(put.key);
    else if (txn !== undefined) [...txn.success, ...txn.failure].forEach(add);
    else if (del?.rangeEnd.length === 0) keys.push(del.key);
    else if (del !== undefined) ranges.push([del.key, del.rangeEnd]);
  };
  [...request.success, ...request.failure].forEach(add);
  return (keys.length > 0 ? field('keys', keys) : '') + (ranges.length > 0 ? field('ranges', ranges) : '');
}

/** Request fields that identify the target of a change. No other field is logged. */
const shownFields = [
  'key',
  'rangeEnd',
  'name',
  'user',
  'role',
  'id',
  'lease',
  'ttl',
  'revision',
  'physical',
  'peerURLs',
  'isLearner',
  'memberID',
  'targetID',
  'version',
] as const;

/**
 * Log names of request fields that would collide with the fields of every line. The other user
 * RPCs already call their target `name`.
 */
const renamedFields: Readonly<Record<string, string>> = { user: 'name', revision: 'compactRevision' };

type Fields = Readonly<Record<string, unknown>>;

/** Serializes the loggable, non-empty fields of `request` as JSON, each preceded by a comma. */
export function subjectOf(request: unknown): string {
  const own = request as Fields;
  let subject = '';
  for (const name of shownFields) {
    // Permissions and leader keys are nested messages.
    const value = [own, own['perm'], own['leader']].map((fields) => (fields as Fields | undefined)?.[name]).find(isSet);
    if (value !== undefined) subject += field(renamedFields[name] ?? name, value);
  }
  return subject;
}

function isSet(value: unknown): boolean {
  return Buffer.isBuffer(value) || Array.isArray(value) ? value.length > 0 : Boolean(value);
}

function field(name: string, value: unknown): string {
  return `,"${name}":${json(value)}`;
}

function json(value: unknown): string {
  if (Buffer.isBuffer(value)) return keyJson(value);
  // 64-bit integers are strings, as in etcd's JSON gateway.
  if (typeof value === 'bigint') return `"${value}"`;
  if (!Array.isArray(value)) return JSON.stringify(value);
  const shown = value.slice(0, keysMax).map(json);
  if (value.length > keysMax) shown.push('"and more"');
  return `[${shown.join()}]`;
}

/** Formats a key as text so that `grep` finds it, or as base64 if it is not valid UTF-8. */
function keyJson(key: Buffer): string {
  const text = key.toString('latin1');
  if (isPlain.test(text)) return `"${text}"`;
  return isUtf8(key) ? JSON.stringify(key.toString()) : `{"base64":"${key.toString('base64')}"}`;
}

/** Matches ASCII strings that need no JSON escaping. */
const isPlain = /^[ !#-[\]-~]*$/;

function quoted(text: string): string {
  return isPlain.test(text) ? `"${text}"` : JSON.stringify(text);
}
