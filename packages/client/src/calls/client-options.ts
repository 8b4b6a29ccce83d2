/** The options of `new Client` and their validation. */
import type { Clock, Logger, NestLogger, Random } from '@quorate/base';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import type { OpenChannel } from '../transport/channel.ts';
import { type GrpcOptions, transportNames } from '../transport/transport-options.ts';
import type { UserOptions } from './login.ts';

/**
 * Options for connecting to a cluster. As in etcd's clients, `HTTPS_PROXY` and `NO_PROXY` apply to all
 * remote endpoints, with or without TLS.
 */
export interface ClientOptions extends GrpcOptions, UserOptions {
  /**
   * One or more endpoints, as `host:port`, `http(s)://host:port` or `unix:///path`. The
   * {@link Client} constructor defaults to 127.0.0.1:2379.
   *
   * `:port` alone means localhost.
   */
  readonly endpoints: readonly string[];
  /**
   * Timeout of a connection attempt in milliseconds, after which the next endpoint is tried
   * (etcdctl --dial-timeout). Default: 2,000.
   */
  readonly dialTimeoutMs?: number;
  /**
   * Default timeout of calls in milliseconds. Without it, a call waits indefinitely for the
   * response, but fails if no endpoint is reachable for 10 seconds.
   *
   * `tryWithLock`, `tryLock`, `unlock`, `resign`, `keepAliveOnce` and `session.close` default to 15
   * seconds.
   */
  readonly timeoutMs?: number;
  /** Maximum request size in bytes (etcdctl --max-request-bytes). Default: 2 MiB. */
  readonly requestBytesMax?: number;
  /**
   * Receives debug messages about failed connections and retries, and a warning when no endpoint is
   * reachable. `console`, pino and NestJS's `Logger` all work.
   */
  readonly logger?: Omit<Logger, 'with'> | NestLogger;
  readonly clock?: Clock;
  readonly random?: Random;
  /**
   * Replaces the built-in transport, for example with `grpcTransport()`, which uses @grpc/grpc-js.
   *
   * Pass TLS and keepalive settings to that transport, as in `grpcTransport({ tls })`.
   */
  readonly transport?: OpenChannel;
}

/** The default client address of kvd and etcd. */
const defaultEndpoints = ['127.0.0.1:2379'];

/**
 * Parses the options and fills in the default endpoints. Throws TypeError for an invalid option.
 */
export function parseClientOptions(given: Partial<ClientOptions>): ClientOptions {
  // Other etcd clients take the user name and password as `auth`.
  const options = { endpoints: defaultEndpoints, ...parseOptions('Client', given, clientNames, { auth: true }) };
  const { endpoints, username, password, logger } = options;
  if (!Array.isArray(endpoints) || endpoints.some((endpoint) => typeof endpoint !== 'string'))
    throw new TypeError("endpoints must be a list, such as ['127.0.0.1:2379']");
  if (endpoints.length === 0) throw new Error('etcdclient: no available endpoints');
  // An unset environment variable must not silently produce an anonymous client.
  if ((username === undefined) !== (password === undefined)) {
    throw new TypeError(
      `username and password must be set together: ${username === undefined ? 'username' : 'password'} is undefined`,
    );
  }
  if (password !== undefined && typeof password !== 'string')
    throw new TypeError(`password must be a string, not a ${typeof password}`);
  if (logger !== undefined && (typeof logger.debug !== 'function' || typeof logger.warn !== 'function'))
    throw new TypeError('logger must have the methods debug, info, warn and error, like console');
  return options;
}

const clientNames: OptionTable<ClientOptions> = {
  // An unset environment variable must not silently select localhost.
  endpoints: 'verbatim',
  dialTimeoutMs: 'limit',
  timeoutMs: 'limit',
  requestBytesMax: 'limit',
  ...transportNames,
  username: true,
  password: true,
  token: true,
  logger: true,
  clock: true,
  random: true,
  transport: true,
};
