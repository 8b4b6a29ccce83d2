/**
 * Parses endpoints in the forms that etcd's tools accept: `host:port`, `:port` for localhost,
 * `http://host:port`, `https://host:port`, `unix:///path` and `unixs:///path`. The scheme
 * determines whether TLS is used; without one, the client's TLS options do.
 */
import { hideCredentials } from '../common/hide-credentials.ts';

/**
 * Whether to use TLS: never (`plain`), always (`tls`), or if the client has TLS options (`either`).
 */
export type Security = 'plain' | 'tls' | 'either';

/** A parsed endpoint. */
export interface Endpoint {
  /** The endpoint as the user wrote it, for results and errors. */
  readonly text: string;
  /** Host without brackets, or the path of a Unix socket. */
  readonly host: string;
  /** TCP port, or 0 for a Unix socket. */
  readonly port: number;
  readonly security: Security;
}

/** Thrown for an endpoint that is not `host:port` or another supported form. */
export class EndpointError extends Error {
  readonly endpoint: string;

  constructor(endpoint: string, reason: string) {
    super(`invalid endpoint ${JSON.stringify(hideCredentials(endpoint))}: ${reason}`);
    this.name = 'EndpointError';
    this.endpoint = hideCredentials(endpoint);
  }
}

const securityByScheme: Readonly<Record<string, Security>> = {
  http: 'plain',
  https: 'tls',
  unix: 'either',
  unixs: 'tls',
};

/** Parses an endpoint. Throws EndpointError if it is malformed. */
export function parseEndpoint(written: string): Endpoint {
  const text = written.trim();
  const socket = /^(unixs?):(?:\/\/)?(.+)$/.exec(text);
  if (socket !== null) return { text, host: socket[2]!, port: 0, security: securityByScheme[socket[1]!]! };

  const schemed = /^([a-zA-Z][a-zA-Z0-9+.-]*):\/\/([^/?#]*)/.exec(text);
  if (schemed === null) return { text, ...hostAndPort(text, text), security: 'either' };
  const security = securityByScheme[schemed[1]!.toLowerCase()];
  if (security === undefined) throw new EndpointError(text, `unknown scheme ${schemed[1]}`);
  return { text, ...hostAndPort(text, schemed[2]!), security };
}

/** Returns the grpc-js target name of an endpoint. */
export function grpcTarget(endpoint: Pick<Endpoint, 'host' | 'port'>): string {
  if (endpoint.port === 0) return `unix:${endpoint.host}`;
  return `dns:${endpoint.host.includes(':') ? `[${endpoint.host}]` : endpoint.host}:${endpoint.port}`;
}

/** Returns true for a local endpoint, which is never reached through a proxy. */
export function isLoopback({ host, port }: Endpoint): boolean {
  return port === 0 || host === 'localhost' || host === '::1' || host.startsWith('127.');
}

function hostAndPort(text: string, authority: string): { host: string; port: number } {
  const parts = /^(?:\[([0-9a-fA-F:.]+(?:%[\w.-]+)?)\]|([^:\s[\]]*)):(\d+)$/.exec(authority);
  if (parts === null) throw new EndpointError(text, 'expected host:port');
  const port = Number(parts[3]);
  if (port < 1 || port > 65_535) throw new EndpointError(text, 'port out of range');
  return { host: parts[1] ?? (parts[2] || 'localhost'), port };
}
