/**
 * One line of the audit log, and what of a request goes into it: keys, names and ids, never values
 * or passwords. A member may write 50,000 such lines a second, so they are put together by hand.
 */
import { isUtf8 } from 'node:buffer';
import type { PutRequest, RequestOp, TxnRequest } from '@quorate/proto';

/** What is known of a write when it is over. */
export interface AuditRecord {
  /** RFC 3339, UTC. */
  readonly ts: string;
  /** `DeleteRange` */
  readonly method: string;
  readonly user: string;
  /** Of the client; empty for what the member did by itself. */
  readonly address: string;
  /** What the request is about, from {@link subjectOf}. */
  readonly subject: string;
  /** Keys that were written and removed, where the subject does not name them all. */
  readonly put?: readonly Buffer[] | undefined;
  readonly deleted?: readonly Buffer[] | undefined;
  /** Of the store after it. */
  readonly revision: number | undefined;
  /** `OK`, or the error that the client got. */
  readonly result: string;
}

/** Most keys in one list of a line. */
export const keysMax = 1_000;

export function auditLine(record: AuditRecord): string {
  const { ts, method, user, address, subject, put = [], deleted = [], revision, result } = record;
  const keys = (put.length > 0 ? field('put', put) : '') + (deleted.length > 0 ? field('deleted', deleted) : '');
  const at = revision === undefined ? '' : `,"revision":${revision}`;
  const caller = `"user":${quoted(user)},"address":${quoted(address)}`;
  return `{"ts":"${ts}","method":"${method}",${caller}${subject}${keys}${at},"result":${quoted(result)}}\n`;
}

/** What {@link subjectOf} returns for a put. */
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

/** Fields of requests that say what is changed. Everything else stays out of the log. */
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

/** JSON of the fields of `request` that are shown and set, each behind a comma. */
export function subjectOf(request: unknown): string {
  const own = request as Fields;
  let subject = '';
  for (const name of shownFields) {
    // A permission and the place of a leader are messages of their own within a request.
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
  // As etcd's gateway writes 64-bit numbers.
  if (typeof value === 'bigint') return `"${value}"`;
  if (!Array.isArray(value)) return JSON.stringify(value);
  const shown = value.slice(0, keysMax).map(json);
  if (value.length > keysMax) shown.push('"and more"');
  return `[${shown.join()}]`;
}

/** As text, so that `grep` finds it; what is no text in base64. */
function keyJson(key: Buffer): string {
  const text = key.toString('latin1');
  if (isPlain.test(text)) return `"${text}"`;
  return isUtf8(key) ? JSON.stringify(key.toString()) : `{"base64":"${key.toString('base64')}"}`;
}

/** Whether JSON and UTF-8 write a text as it is. */
const isPlain = /^[ !#-[\]-~]*$/;

function quoted(text: string): string {
  return isPlain.test(text) ? `"${text}"` : JSON.stringify(text);
}
