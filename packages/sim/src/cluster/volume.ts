/** A simulated data directory, and what faults did to it. */
import { MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError, MemoryDisk, UnsupportedError } from '@quorate/base';

export class Volume {
  readonly disk: MemoryDisk = new MemoryDisk();
  readonly backends: MemoryBackendFactory = new MemoryBackendFactory();
  /**
   * What a fault did to it. A member must refuse to start on an `unusable` one. When it reports a
   * `corruptStore`, it is restarted with `--rebuild-store`.
   */
  defect: 'unusable' | 'empty' | 'corruptStore' | 'rebuilding' | undefined;
  /** The WAL segment that a fault corrupted. */
  corruptFile: string | undefined;
  /** A log index by which this directory knew the incarnations of all members. */
  joinedIndex: number | undefined;

  /** Whether the defect justifies `error`. A corrupt WAL must be reported with file and offset. */
  explains(error: unknown): boolean {
    if (this.defect === undefined) return false;
    if (!(error instanceof CorruptionError)) return error instanceof UnsupportedError;
    return this.corruptFile === undefined || error.message.includes(`file=${this.corruptFile}, offset=`);
  }
}
