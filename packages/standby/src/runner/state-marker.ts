/**
 * Remembers the origin of a host's state file in a small file beside it, which outlives the runner.
 * The marker is not synced to disk: without it, the cluster's copy applies.
 */
import { errorText } from '@quorate/client/internal';
import type { OperatingSystem } from '../guard/operating-system.ts';
import { fieldsOf } from '../settings.ts';

/** The last role in which this host used the file. */
export interface FileOrigin {
  readonly slot: number;
  readonly token: number;
  /** The revision of the cluster's copy when the role was acquired. */
  readonly revision: number;
  /** The file's modification time when the marker was written, or its last one if it is deleted. */
  readonly modifiedMs: number;
  /** True if the file disappeared during the role. */
  readonly isDeleted: boolean;
}

interface StateMarkerOptions {
  /** Path of the state file. */
  readonly path: string;
  readonly group: string;
  readonly fs: OperatingSystem['fs'];
  readonly log: (text: string) => void;
}

export class StateMarker {
  readonly #options: StateMarkerOptions;
  readonly #path: string;
  #origin: FileOrigin | undefined;
  #hasWarned = false;

  constructor(options: StateMarkerOptions) {
    this.#options = options;
    this.#path = `${options.path}.standby`;
  }

  /** Returns undefined if the marker is missing, corrupt, or that of another group. */
  read(): FileOrigin | undefined {
    if (this.#hasWarned) return this.#origin;
    try {
      const { group, ...origin } = fieldsOf(this.#options.fs.readFileSync(this.#path));
      return group === this.#options.group ? (origin as unknown as FileOrigin) : undefined;
    } catch {
      return undefined;
    }
  }

  /** Replaces or removes the marker. If that fails, it lasts only as long as this process. */
  write(origin: FileOrigin | undefined): void {
    const { fs, group, log } = this.#options;
    this.#origin = origin;
    try {
      // Creating a new file never follows a link that the directory's owner has put here.
      fs.rmSync(this.#path, { force: true });
      if (origin !== undefined) fs.writeFileSync(this.#path, JSON.stringify({ group, ...origin }), { flag: 'wx' });
    } catch (error) {
      if (!this.#hasWarned)
        log(`unsaved state will not survive a restart of kvctl; make its directory writable: ${errorText(error)}`);
      this.#hasWarned = true;
    }
  }
}
