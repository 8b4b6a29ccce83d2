/**
 * Implements Maintenance.Snapshot (`snapshot save`). The backup is a bbolt file followed by its
 * SHA-256, so etcd and its tools can use it. The rows are read twice, first only for their sizes,
 * because a bbolt file starts with its total size. The stream is aborted if the client stops
 * reading, or if the store cancels its view.
 */
import { type Backend, type BackendView, ViewCanceledError } from '@quorate/backend';
import type { Clock, Timer } from '@quorate/base';
import { KvError, SnapshotResponse, Status } from '@quorate/proto';
import { type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import { type BoltLayout, PagePacker, SnapshotWriter } from '@quorate/snapshot';
import { isStoreCorruption } from '../common/corruption-marker.ts';
import { type ExportOptions, exportSizes, exportSteps } from './backup-stream-rows.ts';
import type { Checksum } from './snapshot-codec.ts';
import type { UnfinishedBackups } from './unfinished-backups.ts';
import { verifiedView } from './verified-view.ts';

/** Maximum blob size per message, as in etcd. */
const blobBytesMax = 32 * 1024;
/**
 * How long a client may go without reading before the stream is aborted. An open stream holds
 * memory and prevents the store from reusing pages.
 */
export const unreadMsMax = 60_000;
const unreadText = `etcdserver: the client read no snapshot data for ${unreadMsMax / 1_000} s`;

export interface BackupOptions extends Pick<ExportOptions, 'fleetId' | 'authOnly'> {
  readonly checksum: Checksum;
  /** The storage schema version reported in each message. */
  readonly storageVersion: string;
  /**
   * Returns the live store. Throws KvError during snapshot installation and after the member stops.
   */
  readonly backend: () => Backend;
  readonly clock: Clock;
  /** Receives the outcome, unless the client disconnected. */
  readonly unfinished: UnfinishedBackups;
  /** Yields to other work between steps. */
  readonly pause: () => Promise<void>;
  /** Called if the store turns out to be corrupt. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * Streams a point-in-time backup with backpressure, without blocking writes. The store view is
 * always released when the stream ends. Never rejects: a failed stream has no checksum, so no tool
 * mistakes it for a complete backup.
 */
export async function sendBackup(
  options: BackupOptions,
  call: ServerCall,
  stream: ServerStream<SnapshotResponse>,
): Promise<void> {
  const flow = new FlowControl(options.clock, call, stream);
  let backend: Backend | undefined;
  try {
    backend = options.backend();
    if (!(await sendState(options, backend, flow))) return;
    stream.end();
    if (!options.authOnly) options.unfinished.finished();
  } catch (error) {
    const failure = isStillLive(options, backend) ? error : new KvError('stopped');
    const reason = failure instanceof Error ? failure.message : String(failure);
    options.unfinished.failed({ client: call.peer, reason });
    stream.fail(failure instanceof ViewCanceledError ? new StatusError(Status.RESOURCE_EXHAUSTED, reason) : failure);
  }
}

/** Returns true once everything is sent, or false if the client disconnected. */
async function sendState(options: BackupOptions, backend: Backend, flow: FlowControl): Promise<boolean> {
  const view = await backend.openView();
  try {
    const layout = await planFile(view, options, flow);
    return layout !== undefined && (await sendFile(verifiedView(view, options), layout, options, flow));
  } finally {
    view.close();
  }
}

/** Computes the file layout from the row sizes. Returns undefined if the client disconnected. */
async function planFile(view: BackendView, options: BackupOptions, flow: FlowControl): Promise<BoltLayout | undefined> {
  const packer = new PagePacker();
  try {
    for (const _ of exportSizes(view, options, packer)) {
      await options.pause();
      if (flow.isOver) return undefined;
    }
  } catch (error) {
    if (isStoreCorruption(error)) options.onFatal(error);
    throw error;
  }
  return packer.finish();
}

async function sendFile(
  view: BackendView,
  layout: BoltLayout,
  options: BackupOptions,
  flow: FlowControl,
): Promise<boolean> {
  const writer = new SnapshotWriter(layout);
  const file = new BackupFile(flow, options.storageVersion, writer.sizeBytes);
  for (const _ of exportSteps(view, options, writer)) {
    if (!(await file.append(writer.take()))) return false;
    await options.pause();
  }
  writer.finish();
  return (await file.append(writer.take())) && file.finish(writer.trailer());
}

/** Splits the file into messages, and counts the remaining bytes. */
class BackupFile {
  readonly #flow: FlowControl;
  readonly #version: string;
  #remainingBytes: number;

  constructor(flow: FlowControl, version: string, sizeBytes: number) {
    this.#flow = flow;
    this.#version = version;
    this.#remainingBytes = sizeBytes;
  }

  /** Sends `pieces` in size-limited messages. Returns false if the client disconnected. */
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
    return this.#flow.send(SnapshotResponse.create({ blob, remainingBytes, version: this.#version }));
  }
}

/** Sends messages no faster than the client reads them. */
class FlowControl {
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

  /** Whether the client has disconnected. */
  get isOver(): boolean {
    return this.#call.cancelled;
  }

  /**
   * Resolves once the next message can be sent, with false if the client disconnected. Rejects if
   * the client stops reading.
   */
  async send(response: SnapshotResponse): Promise<boolean> {
    if (this.#call.cancelled) return false;
    if (!this.#stream.send(response)) {
      // send() also returns false for a finished call, for which neither callback will fire.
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

  /** Calls `fail` once the client has read nothing for {@link unreadMsMax}. */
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
 * Returns false if the store was replaced or the member stopped, either of which explains a read
 * error.
 */
function isStillLive({ backend }: BackupOptions, read: Backend | undefined): boolean {
  try {
    return backend() === read;
  } catch {
    return false;
  }
}
