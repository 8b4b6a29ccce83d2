/** A simulated data directory, and what faults did to it. */
import { MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError, MemoryDisk, silentLogger, UnsupportedError } from '@quorate/base';
import { walDirectory } from '@quorate/server';
import { Wal } from '@quorate/wal';

export class Volume {
  readonly disk: MemoryDisk = new MemoryDisk();
  readonly backends: MemoryBackendFactory;
  /**
   * What a fault did to it. A member must refuse to start on an `unusable` one. When it reports a
   * `corruptStore`, it is restarted with `--rebuild-store`. A replica of a fleet must deal with a
   * `corrupt` or `rolledBack` one itself.
   */
  defect: 'unusable' | 'empty' | 'corruptStore' | 'rebuilding' | 'corrupt' | 'rolledBack' | undefined;
  /** The WAL segment that a fault corrupted. */
  corruptFile: string | undefined;
  /** A log index by which this directory knew the incarnations of all members. */
  joinedIndex: number | undefined;

  constructor(backends: MemoryBackendFactory = new MemoryBackendFactory()) {
    this.backends = backends;
  }

  hasLog(): Promise<boolean> {
    return Wal.exists({ disk: this.disk, directory: walDirectory, logger: silentLogger });
  }

  /** Returns a crash-consistent copy, as a volume snapshot or a machine image is. A member may be running. */
  async clone(): Promise<Volume> {
    const copy = new Volume(this.backends.durableCopy());
    for (const [path, bytes] of this.disk.contents()) {
      const directory = path.includes('/') ? path.slice(0, path.lastIndexOf('/')) : '.';
      await copy.disk.makeDirectory(directory);
      await (await copy.disk.create(path)).writeAndSync(0, [Buffer.from(bytes)]);
      await copy.disk.syncDirectory(directory);
    }
    return copy;
  }

  /** Whether the defect justifies `error`. A corrupt WAL must be reported with file and offset. */
  explains(error: unknown): boolean {
    if (this.defect === undefined) return false;
    if (!(error instanceof CorruptionError)) return error instanceof UnsupportedError;
    return this.corruptFile === undefined || error.message.includes(`file=${this.corruptFile}, offset=`);
  }
}
