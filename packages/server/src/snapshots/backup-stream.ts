/**
 * Maintenance.Snapshot, for `snapshot save`: sends a backup of this member as a file of etcd's
 * store, and ends one that is not read. The file is one of bbolt, with the SHA-256 of everything
 * before it behind it, so that etcd's tools read it and an etcd can start from it. The rows are
 * gone through twice, first for their sizes alone: a bbolt file says at its beginning how large it
 * is.
 */
import type { Backend, BackendView } from '@quorate/backend';
import type { Clock, Timer } from '@quorate/base';
import { KvError, SnapshotResponse, Status } from '@quorate/proto';
import { type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import { type BoltLayout, PagePacker, SnapshotWriter } from '@quorate/snapshot';
import { isStoreDamage } from '../common/corruption-marker.ts';
import { exportSizes, exportSteps } from './backup-stream-rows.ts';
import type { Checksum } from './snapshot-codec.ts';
import type { UnfinishedBackups } from './unfinished-backups.ts';
import { verifiedView } from './verified-view.ts';

/** Largest blob of one message, as etcd's. */
const blobBytesMax = 32 * 1024;
/**
 * Milliseconds after which a stream is given up of which nothing was read: it keeps memory, and
 * pages of the store from being used again.
 */
export const unreadMsMax = 60_000;
const unreadText = `etcdserver: the client read no snapshot data for ${unreadMsMax / 1_000} s`;

export interface BackupOptions {
  readonly checksum: Checksum;
  /** The version of the stored schema for the messages. */
  readonly storageVersion: string;
  /**
   * The live store; throws KvError while a received snapshot takes its place, and after the member
   * stopped.
   */
  readonly backend: () => Backend;
  readonly clock: Clock;
  /** Hears how it ended, unless the caller went away. */
  readonly unfinished: UnfinishedBackups;
  /** Lets other work run between two slices. */
  readonly pause: () => Promise<void>;
  /** Called for damage in the state that is sent. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * Sends the state as it is now, at the caller's pace; writes go on meanwhile. The view of the store
 * is released when the stream ends, however it ends. Never rejects: a failure ends the stream
 * without the checksum, so that no tool takes it for whole.
 */
export async function sendBackup(
  options: BackupOptions,
  call: ServerCall,
  stream: ServerStream<SnapshotResponse>,
): Promise<void> {
  const pace = new Pace(options.clock, call, stream);
  let backend: Backend | undefined;
  try {
    backend = options.backend();
    if (!(await sendState(options, backend, pace))) return;
    stream.end();
    options.unfinished.finished();
  } catch (error) {
    const failure = isStillLive(options, backend) ? error : new KvError('stopped');
    const reason = failure instanceof Error ? failure.message : String(failure);
    options.unfinished.failed({ client: call.peer, reason });
    stream.fail(failure);
  }
}

/** Returns whether everything was sent; false when the caller went away. */
async function sendState(options: BackupOptions, backend: Backend, pace: Pace): Promise<boolean> {
  const view = await backend.openView();
  try {
    const layout = await planFile(view, options, pace);
    return layout !== undefined && (await sendFile(verifiedView(view, options), layout, options, pace));
  } finally {
    view.close();
  }
}

/** How large the file gets, from the lengths of its rows; undefined when the caller went away. */
async function planFile(view: BackendView, options: BackupOptions, pace: Pace): Promise<BoltLayout | undefined> {
  const packer = new PagePacker();
  try {
    for (const _ of exportSizes(view, options, packer)) {
      await options.pause();
      if (pace.isOver) return undefined;
    }
  } catch (error) {
    if (isStoreDamage(error)) options.onFatal(error);
    throw error;
  }
  return packer.finish();
}

async function sendFile(view: BackendView, layout: BoltLayout, options: BackupOptions, pace: Pace): Promise<boolean> {
  const writer = new SnapshotWriter(layout);
  const file = new BackupFile(pace, options.storageVersion, writer.sizeBytes);
  for (const _ of exportSteps(view, options, writer)) {
    if (!(await file.append(writer.take()))) return false;
    await options.pause();
  }
  writer.finish();
  return (await file.append(writer.take())) && file.finish(writer.trailer());
}

/** Splits the file into messages, and counts the remaining bytes. */
class BackupFile {
  readonly #pace: Pace;
  readonly #version: string;
  #remainingBytes: number;

  constructor(pace: Pace, version: string, sizeBytes: number) {
    this.#pace = pace;
    this.#version = version;
    this.#remainingBytes = sizeBytes;
  }

  /** Sends `pieces` in messages of the allowed size; false when the caller went away. */
  async append(pieces: readonly Buffer[]): Promise<boolean> {
    for (const bytes of pieces) {
      for (let at = 0; at < bytes.length; at += blobBytesMax) {
        const blob = bytes.subarray(at, at + blobBytesMax);
        this.#remainingBytes -= blob.length;
        if (!(await this.#send(blob))) return false;
      }
    }
    return true;
  }

  finish(trailer: Buffer): Promise<boolean> {
    return this.#send(trailer);
  }

  #send(blob: Buffer): Promise<boolean> {
    const remainingBytes = this.#remainingBytes;
    return this.#pace.send(SnapshotResponse.create({ blob, remainingBytes, version: this.#version }));
  }
}

/** Sends no faster than the caller takes. */
class Pace {
  readonly #clock: Clock;
  readonly #call: ServerCall;
  readonly #stream: ServerStream<SnapshotResponse>;
  #resume: () => void = () => undefined;

  constructor(clock: Clock, call: ServerCall, stream: ServerStream<SnapshotResponse>) {
    this.#clock = clock;
    this.#call = call;
    this.#stream = stream;
    stream.onDrain(() => this.#resume());
    call.onCancel(() => this.#resume());
  }

  /** Whether the receiver is gone. */
  get isOver(): boolean {
    return this.#call.cancelled;
  }

  /**
   * Resolves when the next message may follow; false when the receiver is gone. Rejects when it
   * does not read.
   */
  async send(response: SnapshotResponse): Promise<boolean> {
    if (this.#call.cancelled) return false;
    if (!this.#stream.send(response)) {
      // A send also answers false for a call that is over, and then neither callback comes any
      // more.
      await new Promise<void>((resolve, reject) => {
        const timer = this.#whenUnread(reject);
        this.#resume = () => {
          timer.stop();
          resolve();
        };
        if (this.#call.cancelled) this.#resume();
      });
    }
    return !this.#call.cancelled;
  }

  /** Calls `fail` once the caller has taken nothing at all for {@link unreadMsMax}. */
  #whenUnread(fail: (error: StatusError) => void): { stop(): void } {
    let timer: Timer;
    const look = (queuedBefore: number): void => {
      timer = this.#clock.after(unreadMsMax, () => {
        const { queuedBytes } = this.#stream;
        if (queuedBytes < queuedBefore) look(queuedBytes);
        else fail(new StatusError(Status.RESOURCE_EXHAUSTED, unreadText));
      });
    };
    look(this.#stream.queuedBytes);
    return { stop: () => timer.cancel() };
  }
}

/**
 * False once another store took the place of the one being read, or the member stopped: reading on
 * failed because of that.
 */
function isStillLive({ backend }: BackupOptions, read: Backend | undefined): boolean {
  try {
    return backend() === read;
  } catch {
    return false;
  }
}
