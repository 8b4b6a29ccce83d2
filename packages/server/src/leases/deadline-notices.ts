/** Warns when the deadline of a `ttl` is not enforced as usual, also in applications without a logger. */
import { type Clock, type LogFields, type Logger, Problems } from '@quorate/base';

type Notice = 'unconfirmed' | 'distrusted' | 'step' | 'renewal' | 'overdue';

const messages: Readonly<Record<Notice, string>> = {
  unconfirmed: 'a key with a TTL will not count downtime, because the clocks of a quorum could not be read',
  distrusted:
    'keys with a TTL do not count downtime, because their deadlines are not credible: ' +
    'check the system clock, unless the data is over a year old',
  step:
    'keys with a TTL expired because the system clock jumped ahead: ' +
    'unless the host was suspended, synchronize the clock before starting the member',
  renewal: 'rejected a keep-alive for the lease of a key with a TTL: use touch(), or attach the key to a granted lease',
  overdue: 'serving keys whose TTL may have passed, because they could not be deleted before startup completed',
};

export class DeadlineNotices {
  /** Limits each warning to one per hour. */
  readonly #problems: Problems;

  constructor(clock: Clock, logger: Logger) {
    this.#problems = new Problems({ clock, logger });
  }

  warn(name: Notice, facts: LogFields = {}): void {
    this.#problems.report(name, { level: 'warn', message: messages[name], facts });
  }
}
