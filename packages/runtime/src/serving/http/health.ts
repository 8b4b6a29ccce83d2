/**
 * Serves /health like etcd: it checks alarms, then the leader, then a read. `?serializable=true`
 * checks only this member, and the repeatable `?exclude=NOSPACE` ignores an alarm. Load balancers
 * parse the response, so it matches etcd's byte for byte. `?verbose`, an extension, adds storage
 * usage and active problems.
 */
import type { Counter, Logger, Meter } from '@quorate/base';
import { AlarmType } from '@quorate/proto';
import type { HttpResponse } from '@quorate/rpc';
import type { HealthSource } from './health-source.ts';
import { errorText, isGet, plainText, problemText } from './respond.ts';

const alarmNames: ReadonlyMap<number, string> = new Map(
  Object.entries(AlarmType).map(([name, value]) => [value, name] as const),
);

export class HealthEndpoint {
  readonly #source: HealthSource;
  readonly #logger: Logger;
  readonly #successes: Counter;
  readonly #failures: Counter;
  /** The reason in the last response. Probes are frequent, so only changes are logged. */
  #lastReason = '';

  constructor(source: HealthSource, meter: Meter, logger: Logger) {
    this.#source = source;
    this.#logger = logger;
    this.#successes = meter.counter({
      name: 'etcd_server_health_success',
      help: 'The total number of successful health checks',
    });
    this.#failures = meter.counter({
      name: 'etcd_server_health_failures',
      help: 'The total number of failed health checks',
    });
  }

  async serve(method: string | undefined, query: URLSearchParams, response: HttpResponse): Promise<void> {
    if (!isGet(method, response)) return;
    const reason = await this.#problem(query);
    const result = { health: reason === '' ? 'true' : 'false', reason };
    const body = JSON.stringify(query.has('verbose') ? { ...result, ...this.#details() } : result);
    if (reason === '') {
      this.#successes.add();
      plainText(response, 200, body);
    } else {
      this.#failures.add();
      if (reason !== this.#lastReason) this.#logger.warn('serving /health false', { reason });
      errorText(response, 503, body);
    }
    this.#lastReason = reason;
  }

  #details(): object {
    const problems = this.#source
      .problems()
      .map(({ level, message, facts }) => ({ level, problem: message, ...facts }));
    return { space: this.#source.space(), problems };
  }

  /** Returns the first problem in etcd's wording, or an empty string if the member is healthy. */
  async #problem(query: URLSearchParams): Promise<string> {
    if (this.#source.hasNoSeat === true) return 'NO SEAT';
    const excluded = new Set(query.getAll('exclude'));
    for (const alarm of this.#source.alarms()) {
      const name = alarmNames.get(alarm) ?? 'UNKNOWN';
      if (!excluded.has(name)) return `ALARM ${name}`;
    }
    const serializable = query.get('serializable') === 'true';
    if (!serializable && !this.#source.hasLeader()) return 'RAFT NO LEADER';
    try {
      await (serializable ? this.#source.serializableRead() : this.#source.linearizableRead());
      return '';
    } catch (error) {
      return `RANGE ERROR:${problemText(error)}`;
    }
  }
}
