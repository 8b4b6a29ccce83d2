/**
 * The results of kvctl itself that commands can print, whatever the format: lists over several
 * endpoints, and what is no answer of a member. A format implements those it supports.
 */
import type { BackupPart, LoggedChange } from '@quorate/backup';
import type { Answer, Call } from '@quorate/checker';
import type { HashKVResponse, StatusResponse } from '@quorate/proto';
import type { StandbyMove, StandbyOverview, StandbySettings, StandbySlot, StandbyStatus } from '@quorate/standby';
import type { ByteString } from '../text/bytes.ts';

/** The answer of one endpoint to `endpoint status`. */
export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: StatusResponse;
}

/** The outcome of `endpoint health` for one endpoint. */
export interface EndpointHealth {
  readonly endpoint: string;
  readonly healthy: boolean;
  /** Milliseconds until the answer. */
  readonly tookMs: number;
  /** Why it is not healthy; empty when it is. */
  readonly error: ByteString;
}

/** The answer of one endpoint to `endpoint hashkv`. */
export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: HashKVResponse;
}

/** The contents of a backup file. */
export interface SnapshotStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
  /** Bytes. */
  readonly totalSize: number;
  /** Of the stored schema. */
  readonly version: string;
}

/** The result of checking a member's files. */
export interface FilesReport {
  readonly notes: readonly string[];
  readonly problems: readonly {
    readonly file: string;
    readonly offset: number | undefined;
    /** Empty when it is about no row. */
    readonly key: string;
    readonly reason: string;
  }[];
}

/** What `check consistency` did and found. */
export interface ConsistencyReport {
  readonly passed: boolean;
  readonly calls: number;
  /** Calls that may have happened or not. */
  readonly unanswered: number;
  readonly watchEvents: number;
  readonly locks: number;
  readonly leases: number;
  /** The first says most with the fewest calls. */
  readonly findings: readonly { readonly text: string; readonly calls: readonly JudgedCall[] }[];
  /** Also of those that are not listed. */
  readonly findingCount: number;
}

/** A call that shows a finding. */
export interface JudgedCall {
  readonly client: number;
  readonly endpoint: string;
  /** Since the beginning of the check. */
  readonly invokeMs: number;
  /** Null: no answer came. */
  readonly returnMs: number | null;
  readonly call: Call;
  readonly answer: Answer | null;
  /** Who answered, as kvctl prints ids; empty when no answer came or it did not say. */
  readonly member: string;
}

/** An order to a standby group that was carried out. */
interface StandbyOrder {
  readonly group: string;
  readonly member: string;
  readonly became: 'active' | 'drained' | 'resumed' | 'forgotten';
}

/** One function per thing to show. */
export interface Reports {
  readonly endpointHealth: (list: readonly EndpointHealth[]) => void;
  readonly endpointStatus: (list: readonly EndpointStatus[]) => void;
  readonly endpointHashKv: (list: readonly EndpointHash[]) => void;
  readonly snapshotStatus: (status: SnapshotStatus) => void;
  readonly verify: (report: FilesReport) => void;
  readonly consistency: (report: ConsistencyReport) => void;
  readonly backupParts: (parts: readonly BackupPart[]) => void;
  readonly backupChanges: (changes: readonly LoggedChange[], options: { readonly showsSeries: boolean }) => void;
  readonly standbyStatus: (status: StandbyStatus, options: { readonly nowMs: number }) => void;
  readonly standbyOverview: (overview: StandbyOverview, options: { readonly nowMs: number }) => void;
  readonly standbyMove: (move: StandbyMove) => void;
  /** The roles that are held. */
  readonly standbyActive: (held: readonly StandbySlot[]) => void;
  readonly standbyOrder: (order: StandbyOrder) => void;
  readonly standbySettings: (settings: StandbySettings) => void;
}

/** A format: the reports it has. */
export type Printer = Partial<Reports>;

/** Where reports go. */
export interface Output {
  out(text: ByteString): void;
  err(text: ByteString): void;
}
