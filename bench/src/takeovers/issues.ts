/** A collection of issues with five indexes, which has six keys per record. */
import { createHash } from 'node:crypto';
import type { Quorate } from 'quorate';
import { Collection } from 'quorate/collection';

export interface Issue {
  readonly projectId: string;
  readonly number: number;
  readonly titleKey: string;
  readonly body: string;
  readonly status: string;
  readonly assigneeId: string;
  readonly updatedAt: number;
  readonly deletedAt: null;
}

interface StoredSchema {
  readonly indexes: { readonly id: string; readonly fields: (keyof Issue)[]; readonly isUnique: boolean }[];
}

const batchRecords = 10_000;

export function issuesOf(db: Quorate): Collection<Issue> {
  return new Collection<Issue>(db, 'issues', {
    unique: [['projectId', 'number']],
    indexes: [
      ['projectId', 'deletedAt', 'updatedAt'],
      ['projectId', 'deletedAt', 'status', 'updatedAt'],
      ['projectId', 'deletedAt', 'titleKey'],
      ['assigneeId', 'updatedAt'],
    ],
  });
}

export function idOf(n: number): string {
  return uuidOf(`issue${n}`);
}

/** Writes the records in their stored format, which takes a third of the time of the collection's `putAll`. */
export async function writeIssues(db: Quorate, recordCount: number): Promise<void> {
  await issuesOf(db).put(idOf(0), issueOf(0));
  const { indexes } = (await db.json.get<StoredSchema>('collection/issues/schema'))!;
  for (let from = 0; from < recordCount; from += batchRecords) {
    const length = Math.min(batchRecords, recordCount - from);
    const records = Array.from({ length }, (_, i) => [idOf(from + i), issueOf(from + i)] as const);
    for (const { id: index, fields, isUnique } of indexes) {
      const keyOf = (id: string, issue: Issue): string =>
        `collection/issues/index/${index}/entries/${fields.map((field) => encode(issue[field])).join('')}${isUnique ? '' : id}`;
      await db.text.putAll(records.map(([id, issue]) => [keyOf(id, issue), id]));
    }
    await db.json.putAll(records.map(([id, issue]) => [`collection/issues/records/${id}`, issue]));
  }
}

function issueOf(n: number): Issue {
  return {
    projectId: uuidOf(`project${n % 1_000}`),
    number: Math.floor(n / 1_000) + 1,
    titleKey: `crash ${n} when saving the form`,
    body: 'Steps to reproduce. '.repeat(12),
    status: ['open', 'doing', 'done'][n % 3]!,
    assigneeId: uuidOf(`user${n % 5_000}`),
    updatedAt: 1.8e12 + n,
    deletedAt: null,
  };
}

function uuidOf(text: string): string {
  const hex = createHash('md5').update(text).digest('hex');
  return hex.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

/** Encodes a field of an index key. Numbers must be positive. */
function encode(value: Issue[keyof Issue]): string {
  if (typeof value !== 'number') return value === null ? '- ' : `s${value.replaceAll(' ', '!20')} `;
  const bits = Buffer.alloc(8);
  bits.writeDoubleBE(value);
  bits[0]! ^= 0x80;
  return `n${bits.toString('hex')} `;
}
