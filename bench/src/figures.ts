/** All findings of one run of every benchmark, as they stand in one file. */
import type { ClientRow } from './clients-report.ts';
import type { CoresFindings } from './cores-report.ts';
import type { EmbeddedRow } from './embedded.ts';
import type { NetworkRow } from './network-report.ts';
import type { PauseRow } from './pauses-report.ts';
import type { Row } from './report.ts';
import type { Restart } from './restarts-report.ts';
import type { FanOutRow } from './scale-watches.ts';
import type { Kind } from './servers.ts';
import type { ServicesFindings } from './services-report.ts';

export interface Machine {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryBytes: number;
  readonly kernel: string;
  readonly node: string;
  /**
   * The share of the processors that other programs took during the step that they disturbed most,
   * from 0 to 1.
   */
  readonly othersShare: number;
}

export interface Figures {
  /** Date and time, ISO 8601, when the run began. */
  readonly takenAt: string;
  /** Whether it was the short form: one round, short measurements, fewer keys. */
  readonly quick: boolean;
  readonly machine: Machine;
  readonly versions: Readonly<Partial<Record<Kind, string>>>;
  readonly load: readonly Row[];
  readonly fanOut: readonly FanOutRow[];
  readonly embedded: readonly EmbeddedRow[];
  readonly pauses: readonly PauseRow[];
  readonly memory?: MemoryFigures;
  readonly growth?: readonly GrowthSample[];
  /** Over mutual TLS. */
  readonly tls?: readonly Row[];
  readonly kubernetes?: readonly Row[];
  readonly network?: readonly NetworkRow[];
  /** Loads made by etcd's Go client; each the first that its servers saw. */
  readonly goClient?: readonly Row[];
  /** Each load the first that its servers saw. */
  readonly cold?: readonly Row[];
  readonly clients?: readonly ClientRow[];
  readonly restarts?: readonly Restart[];
  readonly services?: ServicesFindings;
  readonly cores?: CoresFindings;
}

/** A result of `npm run bench -- growth`: CPU time of a put into a store with this many keys. */
export interface GrowthSample {
  readonly kind: Kind;
  readonly keyCount: number;
  readonly cpuMicrosPerPut: number;
}

/** The results of `npm run bench -- memory`. */
export interface MemoryFigures {
  readonly keyCount: number;
  readonly valueBytes: number;
  readonly found: Readonly<Partial<Record<Kind, MemoryFindings>>>;
}

export interface MemoryFindings {
  readonly afterFill: { readonly resident: number };
  readonly disk: { readonly storeBytes: number; readonly totalBytes: number };
  readonly cleanStarts: readonly Start[];
  readonly killedStarts: readonly Start[];
}

interface Start {
  readonly healthyMs: number;
  readonly memory: { readonly resident: number };
}

/** The row of a load; what is not said is as usual: the leader, 256 bytes, no watchers. */
export function rowOf(
  figures: Figures,
  load: Pick<Row, 'members' | 'operation' | 'callers'> & Partial<Pick<Row, 'over' | 'valueBytes' | 'watchers'>>,
): Row | undefined {
  const wanted = { over: 'leader', valueBytes: 256, watchers: 0, ...load };
  const fields = ['members', 'operation', 'callers', 'over', 'valueBytes', 'watchers'] as const;
  return figures.load.find((row) => fields.every((field) => row[field] === wanted[field]));
}
