/** Opens each kind of handle for the contract suite, which runs the same cases on all of them. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { freeUrl } from '@quorate/base/testing';
import { Client, type OpenOptions, open, type Quorate, type Tuning } from '../index.ts';
import { openOn } from '../open.ts';
import { sourcePlatform } from './source-thread.ts';

export type Handle = Quorate | Client;

export const handleKinds = [
  'plain',
  'thread',
  'shared owner',
  'shared non-owner',
  'fleet replica without a seat',
  'Client',
] as const;
/** The last two kinds differ from the others only in how they read. */
export type HandleKind = (typeof handleKinds)[number] | 'fleet replica with a seat' | 'lease holder with a thread';

/** A handle on a new store. */
export interface OpenHandle {
  readonly db: Handle;
  /** The member that serves its calls. */
  readonly member: Quorate;
  /** A temporary directory. */
  readonly directory: string;
  /** Closes the handle and the member that it calls, and deletes the directory. */
  dispose(): Promise<void>;
}

type CommonOptions = Pick<OpenOptions, 'listenClientUrls' | 'localReads'>;

export async function openHandle(
  kind: HandleKind,
  tuning: Tuning = {},
  common: CommonOptions = {},
): Promise<OpenHandle> {
  const directory = mkdtempSync(join(tmpdir(), 'contract-'));
  const opened: Quorate[] = [];
  const db = await connect(kind, directory, async (options) => {
    const all = { ...options, ...common, tuning, logger: silentLogger };
    const member = await (options.thread ? openOn(await sourcePlatform(directory), all) : open(all));
    opened.unshift(member);
    return member;
  });
  const dispose = async (): Promise<void> => {
    for (const handle of [db, ...opened]) await handle.close();
    rmSync(directory, { recursive: true });
  };
  const member = kind === 'lease holder with a thread' ? (db as Quorate) : opened.at(-1)!;
  return { db, member, directory, dispose };
}

async function connect(
  kind: HandleKind,
  directory: string,
  start: (options: OpenOptions) => Promise<Quorate>,
): Promise<Handle> {
  const shared = { dataDir: join(directory, 'data'), shared: true };
  switch (kind) {
    case 'plain':
      return start({ inMemory: true });
    case 'thread':
      return start({ dataDir: shared.dataDir, thread: true });
    case 'shared owner':
      return start(shared);
    case 'shared non-owner':
      await start(shared);
      return start(shared);
    case 'fleet replica with a seat':
    case 'fleet replica without a seat': {
      const replica = (name: string, url: string, voter: string): Promise<Quorate> =>
        start({ name, dataDir: join(directory, name), cluster: { join: [voter], voters: 1, listenPeerUrls: [url] } });
      const voter = await freeUrl();
      const seated = await replica('a', voter, voter);
      return kind === 'fleet replica with a seat' ? seated : replica('b', await freeUrl(), voter);
    }
    case 'lease holder with a thread': {
      const cluster = { members: { a: await freeUrl(), b: await freeUrl() } };
      const member = (name: string, thread: boolean): Promise<Quorate> =>
        start({ name, dataDir: join(directory, name), cluster, thread });
      const [, holder] = await Promise.all([member('a', false), member('b', true)]);
      return holder;
    }
    case 'Client': {
      const { clientPorts } = await start({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
      return new Client({ endpoints: [`127.0.0.1:${clientPorts[0]}`] });
    }
  }
}
