/**
 * Types of the reports that commands print: results combined from several endpoints, and results
 * that are not API responses. Each format implements the reports it supports.
 */
import type { BackupPart, LoggedChange } from '@quorate/backup';
import type { Call, CallResult } from '@quorate/checker';
import type { HashKVResponse, StatusResponse } from '@quorate/proto';
import type { JobError, JobState } from '@quorate/recipes/queue';
import type { StandbyMove, StandbyOverview, StandbySettings, StandbySlot, StandbyStatus } from '@quorate/standby';
import type { ByteString } from '../text/bytes.ts';

/** The response of one endpoint to `endpoint status`. */
export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: StatusResponse;
}

/** The outcome of `endpoint health` for one endpoint. */
export interface EndpointHealth {
  readonly endpoint: string;
  readonly healthy: boolean;
  /** Response time in milliseconds. */
  readonly tookMs: number;
  /** Reason that the endpoint is unhealthy, or empty if it is healthy. */
  readonly error: ByteString;
}

/** The response of one endpoint to `endpoint hashkv`. */
export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: HashKVResponse;
}

/** Summary of a snapshot file. */
export interface SnapshotStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
  /** Size in bytes. */
  readonly totalSize: number;
  /** Storage schema version. */
  readonly version: string;
}

/** The hash of the key-value history in a file. */
export interface FileHash {
  readonly hash: number;
  readonly hashRevision: number;
  /** -1 if the history was never compacted. */
  readonly compactRevision: number;
}

/** The result of checking a member's files. */
export interface FilesReport {
  readonly notes: readonly string[];
  readonly problems: readonly {
    readonly file: string;
    readonly offset: number | undefined;
    /** Affected key, or empty if the problem does not concern a row. */
    readonly key: string;
    readonly reason: string;
  }[];
}

/** The result of `check consistency`. */
export interface ConsistencyReport {
  readonly passed: boolean;
  readonly calls: number;
  /** Number of calls whose outcome is unknown. */
  readonly unanswered: number;
  readonly watchEvents: number;
  readonly locks: number;
  readonly leases: number;
  /** Violations found. The first is the most informative and involves the fewest calls. */
  readonly findings: readonly { readonly text: string; readonly calls: readonly ReportedCall[] }[];
  /** Total number of findings, including those that are not listed. */
  readonly findingCount: number;
}

/** A call that is evidence for a finding. */
export interface ReportedCall {
  readonly client: number;
  readonly endpoint: string;
  /** Invocation time, relative to the start of the check. */
  readonly invokeMs: number;
  /** Response time, relative to the start of the check, or null if there was no response. */
  readonly returnMs: number | null;
  readonly call: Call;
  readonly answer: CallResult | null;
  /** Hex ID of the member that responded, or empty if unknown. */
  readonly member: string;
}

/** The result of an administrative command on a standby group. */
interface StandbyOrder {
  readonly group: string;
  readonly member: string;
  readonly became: 'active' | 'drained' | 'resumed' | 'forgotten';
}

/** The state of a job, or `completed` for one in the history. */
export type ListedState = JobState | 'completed';

/** The number of jobs in each state. */
export interface QueueStatus extends Readonly<Record<ListedState, number>> {
  readonly queue: string;
  readonly isPaused: boolean;
}

/** What all listed jobs have. The `json` format also prints their other fields. */
export interface ListedJob {
  readonly id: string;
  readonly state: ListedState;
  readonly data: unknown;
  readonly attempts: number;
  readonly error: JobError | undefined;
  readonly readyAtMs?: number | undefined;
}

/** The outcome of `queue retry` or `queue remove`. */
interface QueueChange {
  readonly action: 'retried' | 'removed';
  readonly count: number;
}

/** One print function per kind of report. */
export interface Reports {
  readonly endpointHealth: (list: readonly EndpointHealth[]) => void;
  readonly endpointStatus: (list: readonly EndpointStatus[]) => void;
  readonly endpointHashKv: (list: readonly EndpointHash[]) => void;
  readonly snapshotStatus: (status: SnapshotStatus) => void;
  readonly fileHashKv: (hash: FileHash) => void;
  readonly verify: (report: FilesReport) => void;
  readonly consistency: (report: ConsistencyReport) => void;
  readonly backupParts: (parts: readonly BackupPart[]) => void;
  readonly backupChanges: (changes: readonly LoggedChange[], options: { readonly showsSeries: boolean }) => void;
  readonly queueStatus: (queues: readonly QueueStatus[]) => void;
  /** Prints one page of a list. */
  readonly queueJobs: (jobs: readonly ListedJob[]) => void;
  readonly queueChange: (change: QueueChange) => void;
  readonly standbyStatus: (status: StandbyStatus, options: { readonly nowMs: number }) => void;
  readonly standbyOverview: (overview: StandbyOverview, options: { readonly nowMs: number }) => void;
  readonly standbyMove: (move: StandbyMove) => void;
  /** Prints the occupied active slots. */
  readonly standbyActive: (held: readonly StandbySlot[]) => void;
  readonly standbyOrder: (order: StandbyOrder) => void;
  readonly standbySettings: (settings: StandbySettings) => void;
}

/** The reports that one format supports. */
export type Printer = Partial<Reports>;

/** Destination of printed reports. */
export interface Output {
  out(text: ByteString): void;
  err(text: ByteString): void;
}
