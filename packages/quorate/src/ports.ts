/**
 * The options of an embedded member's ports, named as kvd's flags are, and the server behind them.
 * A member without ports loads nothing of that.
 */
import type { Problems } from '@quorate/base';
import type { OptionTable } from '@quorate/client/internal';
import { serveDefaults } from '@quorate/rpc';
import { type TlsSettings, tlsDefaults } from '@quorate/rpc/tls';
import { PromMeter } from '@quorate/runtime';
import type { HostUrl, MemberServer } from '@quorate/runtime/serving';
import type { MemberConfig, Runtime } from '@quorate/server';

/** What a member serves to other processes. */
export interface PortOptions {
  /**
   * Also serve clients (etcdctl, kvctl, any etcd client) at these URLs, `http://host:port` or
   * `https://host:port`, with `/health`, `/metrics` and `/version`. Default: none.
   */
  readonly listenClientUrls?: readonly string[];
  /** URLs that clients are told to connect to. Default: `listenClientUrls`. */
  readonly advertiseClientUrls?: readonly string[];
  /** URLs that serve health and metrics alone. Default: none. */
  readonly listenMetricsUrls?: readonly string[];
  /** Certificate for `https`, with its chain (PEM). It is read again when it changes. */
  readonly certFile?: string;
  /** The key of `certFile`. */
  readonly keyFile?: string;
  /** Authorities that sign the certificates of clients (PEM): each client must show one. */
  readonly trustedCaFile?: string;
  /** Whether the common name in a client's certificate is its user. Default false. */
  readonly clientCertAuth?: boolean;
  /**
   * Serve the JSON gateway at `/v3/`. Default false, other than kvd's: web pages can ask it, too.
   */
  readonly enableGrpcGateway?: boolean;
  /**
   * Serve the [dashboard](../dashboard.md) at `/dashboard`, with the JSON gateway that it needs.
   * Without `enableGrpcGateway`, that gateway defaults to `cors: ['self']` and `hostWhitelist:
   * ['auto']`. Default false, unlike in kvd.
   */
  readonly dashboard?: boolean;
  /**
   * Origins of web pages that may use the HTTP API; others get 403. `['self']` allows only the
   * member's own pages. Default: all, but see `dashboard`.
   */
  readonly cors?: readonly string[];
  /**
   * Accepted host names in requests without TLS. `'auto'` restricts only loopback connections, to
   * IP addresses, `localhost` and the hosts of the member's URLs. Default: all, but see
   * `dashboard`.
   */
  readonly hostWhitelist?: readonly string[];
}

export const portNames: OptionTable<PortOptions> = {
  listenClientUrls: true,
  advertiseClientUrls: true,
  listenMetricsUrls: true,
  certFile: true,
  keyFile: true,
  trustedCaFile: true,
  clientCertAuth: 'flag',
  enableGrpcGateway: 'flag',
  dashboard: 'flag',
  cors: true,
  hostWhitelist: true,
};

/** Certificates for `https` between members (PEM). They are read again when they change. */
export interface PeerTlsOptions {
  /** This member's certificate, with its chain; for servers and clients. */
  readonly peerCertFile?: string;
  /** The key of `peerCertFile`. */
  readonly peerKeyFile?: string;
  /** Authorities that sign the certificates of members: who connects must show one. */
  readonly peerTrustedCaFile?: string;
  /** Common names of members. Default: whoever has a certificate of these authorities is let in. */
  readonly peerCertAllowedCn?: readonly string[];
}

export const peerTlsNames: OptionTable<PeerTlsOptions> = {
  peerCertFile: true,
  peerKeyFile: true,
  peerTrustedCaFile: true,
  peerCertAllowedCn: true,
};

const names = Object.keys({ ...portNames, ...peerTlsNames, peerSecretFile: true });
const lists = ['cors', 'hostWhitelist', 'peerCertAllowedCn'];

/**
 * Throws TypeError for options of ports that are wrong, contradict each other, or have no effect.
 * `peerUrls` are those that the member listens at.
 */
export function checkPorts(options: PortOptions, cluster: PeerTlsOptions, peerUrls: readonly string[]): void {
  const given: Readonly<Record<string, unknown>> = { ...options, ...cluster };
  for (const name of names.filter((one) => given[one] !== undefined)) {
    const value = given[name];
    // The client takes certificates as text.
    const isFile = typeof value === 'string' && !/^(-----BEGIN|$)/.test(value);
    if (name.endsWith('File') && !isFile) throw new TypeError(`${name} must name a file`);
    const isList = Array.isArray(value) && value.every((one) => typeof one === 'string');
    if (lists.includes(name) && !isList) throw new TypeError(`${name} must be a list of text`);
  }
  const urls = urlsOf(options);
  checkCertificate('certFile', 'keyFile', given, urls);
  checkCertificate('peerCertFile', 'peerKeyFile', given, peerUrls);
  const settings = (Object.keys(portNames) as (keyof PortOptions)[]).filter((name) => !name.endsWith('Urls'));
  const idle = settings.find((name) => options[name]);
  if (urls.length === 0 && idle !== undefined) throw new TypeError(`${idle} has no effect without listenClientUrls`);
  const ofTls = (['certFile', 'trustedCaFile', 'clientCertAuth'] as const).find((name) => options[name]);
  if (ofTls !== undefined && !urls.some(isSecure))
    throw new TypeError(`${ofTls} has no effect: no URL begins with https://`);
}

function checkCertificate(
  certFile: string,
  keyFile: string,
  given: Readonly<Record<string, unknown>>,
  urls: readonly string[],
): void {
  const missing = [certFile, keyFile].filter((name) => given[name] === undefined);
  const secure = urls.find(isSecure);
  if (missing.length === 1) throw new TypeError(`${certFile} and ${keyFile} need each other`);
  if (missing.length > 0 && secure !== undefined) throw new TypeError(`${secure} needs ${certFile} and ${keyFile}`);
}

function isSecure(url: string): boolean {
  return url.startsWith('https:');
}

/** Whether there are ports for clients or monitors. */
export function hasPorts(options: PortOptions): boolean {
  return urlsOf(options).length > 0;
}

function urlsOf({ listenClientUrls = [], listenMetricsUrls = [] }: PortOptions): readonly string[] {
  return [...listenClientUrls, ...listenMetricsUrls];
}

/** What the server has to do with beside its ports. */
interface ServerPlace {
  readonly runtime: Runtime & { readonly problems: Problems };
  readonly directories: readonly string[];
}

/** @internal Undefined for a member without ports for clients and monitors. */
export async function makeServer(
  options: PortOptions & { readonly cluster?: PeerTlsOptions },
  member: MemberConfig,
  { runtime, directories }: ServerPlace,
): Promise<MemberServer | undefined> {
  if (!hasPorts(options)) return undefined;
  const { clock, logger, meter, problems } = runtime;
  const { MemberServer } = await import('@quorate/runtime/serving');
  const listenClientUrls = (options.listenClientUrls ?? []).map(hostUrlOf);
  const listenMetricsUrls = (options.listenMetricsUrls ?? []).map(hostUrlOf);
  const { cors: origins = [], hostWhitelist: hosts = [], enableGrpcGateway = false, dashboard = false } = options;
  const pages = {
    hasGateway: enableGrpcGateway,
    dashboardAt: dashboard ? ('client' as const) : undefined,
    httpAccess: { origins, hosts },
  };
  const urls = { listenClientUrls, listenMetricsUrls };
  const config = { ...serveDefaults, ...urls, ...pages, member, hasCallTimes: false };
  const { certFile = '', keyFile = '', trustedCaFile = '', clientCertAuth = false } = options;
  return new MemberServer(config, {
    clock,
    logger,
    meter,
    problems,
    directories,
    // Clients come from anywhere.
    tls: { ...tlsDefaults, certFile, keyFile, trustedCaFile, clientCertAuth, skipClientSanVerify: true },
    certFiles: [certFile, options.cluster?.peerCertFile ?? ''],
    metrics: meter instanceof PromMeter ? meter : undefined,
  });
}

/** Undefined for a member without certificates. */
export function peerTlsOf(options: PeerTlsOptions): TlsSettings | undefined {
  const { peerCertFile, peerKeyFile: keyFile = '', peerTrustedCaFile: trustedCaFile = '' } = options;
  if (peerCertFile === undefined) return undefined;
  const { peerCertAllowedCn: allowedCommonNames = [] } = options;
  return { ...tlsDefaults, certFile: peerCertFile, keyFile, trustedCaFile, allowedCommonNames };
}

function hostUrlOf(text: string): HostUrl {
  const { protocol, hostname, port } = new URL(text);
  // The usual port of a scheme is left out.
  const [scheme, usualPort] = protocol === 'https:' ? (['https', 443] as const) : (['http', 80] as const);
  return { text, scheme, host: hostname.replace(/^\[|\]$/g, ''), port: port === '' ? usualPort : Number(port) };
}
