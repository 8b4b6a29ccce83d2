/**
 * The files that record changes of the access state: users, roles and whether authentication is
 * enabled. Releases up to 0.17.0 ignore them. See docs/internals/formats.md.
 *
 *   0001-0000000000012400-20261222T064805.120Z.access-gap   the state changed at some time after this
 *   0001-0000000000012417-20261222T064810.125Z.access       the state at this revision and time
 */
import { crc32 } from 'node:zlib';
import { type Disk, UnsupportedError } from '@quorate/base';
import { BackupError } from '../backup-error.ts';
import { type AccessState, accessBuckets } from './access-state.ts';
import { compareFiles, type FilePosition, stemOf } from './file-names.ts';
import { syncDirectory } from './sync-directory.ts';

export interface AccessFile extends FilePosition {
  readonly name: string;
  readonly kind: 'access' | 'access-gap';
}

/** A complete state, or its differences from the complete state in the file `base`. */
export interface AccessContent {
  readonly base: string | undefined;
  /** A null value deletes a row of the base. */
  readonly rows: ReadonlyMap<string, string | null>;
}

/** Name of an access file that is being written, and of the snapshot that it is taken from. */
export const accessPartName = 'access.part';

const formatVersion = 1;
const pattern = /^(\d{4,})-(\d{16})-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d\.\d{3})Z\.(access|access-gap)$/;

/** Returns the access files of all series, in history order. */
export async function listAccessFiles(disk: Disk): Promise<AccessFile[]> {
  return (await disk.list('')).flatMap((name) => parseName(name) ?? []).sort(compareFiles);
}

export async function writeAccessGap(disk: Disk, at: FilePosition): Promise<AccessFile> {
  const gap = fileAt('access-gap', at);
  if (!(await disk.exists(gap.name))) await (await disk.create(gap.name)).close();
  await syncDirectory(disk);
  return gap;
}

/** Records that authentication was seen enabled during the gap. Idempotent. */
export async function markAuthEnabled(disk: Disk, gapName: string): Promise<void> {
  const file = await disk.open(gapName, { write: true });
  try {
    if ((await file.size()) === 0) await file.writeAndSync(0, [Buffer.from('authentication enabled\n')]);
  } finally {
    await file.close();
  }
}

export async function isMarkedAuthEnabled(disk: Disk, gapName: string): Promise<boolean> {
  const file = await disk.open(gapName, { write: false });
  try {
    return (await file.size()) > 0;
  } finally {
    await file.close();
  }
}

/** The file gets its name only once it is durable. */
export async function writeAccessFile(disk: Disk, at: FilePosition, content: AccessContent): Promise<AccessFile> {
  const body = `${JSON.stringify({ base: content.base, rows: [...content.rows] })}\n`;
  await disk.remove(accessPartName);
  const part = await disk.create(accessPartName);
  try {
    await part.write(0, Buffer.from(headerOf(body) + body));
    await part.sync();
  } finally {
    await part.close();
  }
  const file = fileAt('access', at);
  await disk.rename(accessPartName, file.name);
  await syncDirectory(disk);
  return file;
}

/** Rejects with BackupError if the file or its base is corrupt or missing. */
export async function readAccessFile(disk: Disk, name: string): Promise<AccessState> {
  const { base, rows } = await readAccessContent(disk, name);
  const baseRows = base === undefined ? [] : (await readAccessContent(disk, base)).rows;
  const state = new Map<string, string>();
  for (const [key, value] of [...baseRows, ...rows]) {
    if (value === null) state.delete(key);
    else state.set(key, value);
  }
  return state;
}

/** Rejects with BackupError if the file is corrupt or missing, and UnsupportedError for a later format. */
export async function readAccessContent(disk: Disk, name: string): Promise<AccessContent> {
  if (parseName(name) === undefined || !(await disk.exists(name))) throw new BackupError(`${name} is missing`);
  const file = await disk.open(name, { write: false });
  let text: string;
  try {
    text = (await file.read(0, await file.size())).toString();
  } finally {
    await file.close();
  }
  const version = Number(/^quorate access (\d+)\n/.exec(text)?.[1]);
  if (version > formatVersion) throw new UnsupportedError(`users and roles of format ${version}`, { file: name });
  const body = text.slice(headerOf('').length);
  const content = text === headerOf(body) + body ? parseBody(body) : undefined;
  if (content === undefined) throw new BackupError(`${name} is corrupt`);
  return content;
}

function fileAt(kind: AccessFile['kind'], { series, revision, timeMs: exactMs }: FilePosition): AccessFile {
  const timeMs = Math.floor(exactMs);
  const time = new Date(timeMs).toISOString().replace(/[-:]/g, '');
  return { name: `${stemOf(series, revision)}-${time}.${kind}`, kind, series, revision, timeMs };
}

function parseName(name: string): AccessFile | undefined {
  const [, series, revision, year, month, day, hour, minute, second, kind] = pattern.exec(name) ?? [];
  const timeMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (kind === undefined || Number.isNaN(timeMs)) return undefined;
  return { name, kind: kind as AccessFile['kind'], series: Number(series), revision: Number(revision), timeMs };
}

function headerOf(body: string): string {
  return `quorate access ${formatVersion}\ncrc32 ${crc32(body).toString(16).padStart(8, '0')}\n\n`;
}

function parseBody(body: string): AccessContent | undefined {
  try {
    const { base, rows } = JSON.parse(body) as { base?: string; rows: [string, string | null][] };
    const isValid = rows.every(
      ([key, value]) => accessBuckets.includes(key.split('/', 1)[0]!) && (value === null || typeof value === 'string'),
    );
    return isValid ? { base: base === undefined ? undefined : String(base), rows: new Map(rows) } : undefined;
  } catch {
    return undefined;
  }
}
