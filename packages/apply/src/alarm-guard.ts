/**
 * Rejects requests while a NOSPACE or CORRUPT alarm is active. The decision depends only on the
 * replicated alarms, never on local disk usage, so all members reject the same entries. Each
 * request kind's `cost` and `touchesData` determine which alarm applies, and CORRUPT takes
 * precedence. Ranges and read-only transactions served outside the log bypass this guard.
 */
import { AlarmType, type InternalRaftRequest, KvError } from '@quorate/proto';
import type { AlarmTable, Applier, Outcome, Unfinished } from './applier.ts';
import { costOf, kindOf } from './request-kinds.ts';

export class AlarmGuard implements Applier {
  readonly #inner: Applier;
  readonly #alarms: AlarmTable;

  constructor(inner: Applier, alarms: AlarmTable) {
    this.#inner = inner;
    this.#alarms = alarms;
  }

  apply(request: InternalRaftRequest, responseBytesMax: number): Outcome | Unfinished {
    if (this.#alarms.any(AlarmType.CORRUPT) && kindOf(request)?.touchesData === true) throw new KvError('corrupt');
    const isFull = this.#alarms.any(AlarmType.NOSPACE) || request.requestId?.isOverQuota === true;
    if (isFull && costOf(request) > 0) throw new KvError('noSpace');
    return this.#inner.apply(request, responseBytesMax);
  }
}
