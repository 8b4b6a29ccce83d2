/** Routes plain HTTP requests, and serves /version, /debug/vars and /metrics. */
import { FatalError, type Logger, type Meter } from '@quorate/base';
import { fileDescriptorLimit, type HttpListener, type HttpRequest, type HttpResponse } from '@quorate/rpc';
import type { RevisionSample } from '@quorate/server';
import { ChecksEndpoint, memberChecks } from './checks.ts';
import { isDashboardPath, serveDashboard } from './dashboard.ts';
import { isGatewayPath } from './gateway.ts';
import { HealthEndpoint } from './health.ts';
import type { HealthSource } from './health-source.ts';
import { errorText, isGet } from './respond.ts';

/** Provides metrics in the Prometheus text format. */
export interface MetricsSource {
  readonly contentType: string;
  text(): Promise<string>;
}

export interface RouteOptions {
  readonly health: HealthSource;
  /** Returns how long an application in another thread has failed to respond. */
  readonly applicationStallMs?: (() => number) | undefined;
  /** If undefined, /metrics is not served. */
  readonly metrics: MetricsSource | undefined;
  /** Supplies the data for `/metrics?past-revisions`. Absent until the member has started. */
  readonly pastRevisions?: () => readonly RevisionSample[];
  readonly meter: Meter;
  readonly logger: Logger;
  /** Handles paths under /v3/. If undefined, they return 404. */
  readonly gateway?: HttpListener | undefined;
  /**
   * The kind of port that serves the dashboard, and its gateway. Undefined disables the dashboard.
   */
  readonly dashboard?: { readonly at: 'client' | 'metrics'; readonly gateway: HttpListener } | undefined;
}

/** The request listeners for client ports and metrics ports. */
export interface Routes {
  /**
   * Serves /health, /livez, /readyz, /version, /debug/vars, /metrics, /dashboard and the JSON
   * gateway under /v3/.
   */
  readonly client: HttpListener;
  /**
   * Serves `--listen-metrics-urls`: health checks and metrics, plus the dashboard and its gateway
   * if configured.
   */
  readonly metrics: HttpListener;
}

type Route = (method: string | undefined, query: URLSearchParams, response: HttpResponse) => void | Promise<void>;

export function makeRoutes(options: RouteOptions): Routes {
  const { health, metrics, pastRevisions = () => [], meter, logger, gateway, dashboard } = options;
  const healthEndpoint = new HealthEndpoint(health, meter, logger);
  const checks = memberChecks(health, options.applicationStallMs);
  const livez = new ChecksEndpoint('livez', checks.livez, meter, logger);
  const readyz = new ChecksEndpoint('readyz', checks.readyz, meter, logger);
  const find = (path: string): Route | undefined => {
    if (path === '/health') return (method, query, response) => healthEndpoint.serve(method, query, response);
    if (path === '/metrics' && metrics) {
      return (_method, query, response) => {
        const text = query.has('past-revisions') ? pastRevisionsText(pastRevisions()) : metrics.text();
        return serveMetrics(metrics.contentType, text, response);
      };
    }
    for (const [prefix, endpoint] of [['/livez', livez] as const, ['/readyz', readyz] as const]) {
      if (path !== prefix && !path.startsWith(`${prefix}/`)) continue;
      return (method, query, response) => endpoint.serve(method, path.slice(prefix.length), query, response);
    }
    return undefined;
  };
  const clientOnly = new Map<string, Route>([
    ['/version', (method, _query, response) => serveVersion(method, health, response)],
    ['/debug/vars', (method, _query, response) => serveVars(method, response)],
  ]);
  const page = dashboard && serveDashboard(logger);
  const withPage = (at: 'client' | 'metrics', other: HttpListener): HttpListener => {
    const isHere = dashboard?.at === at;
    const api = at === 'client' ? gateway : isHere ? dashboard.gateway : undefined;
    return (request, response) => {
      if (api !== undefined && isGatewayPath(request.url)) api(request, response);
      else if (page !== undefined && isHere && isDashboardPath(request.url)) page(request, response);
      else other(request, response);
    };
  };
  const client = listener((path) => clientOnly.get(path) ?? find(path), logger);
  return {
    client: withPage('client', client),
    metrics: withPage('metrics', listener(find, logger)),
  };
}

function listener(find: (path: string) => Route | undefined, logger: Logger): HttpListener {
  return (request, response) => {
    serve(find, request, response).catch((error: unknown) => {
      if (error instanceof FatalError) throw error;
      logger.error('cannot serve an HTTP request', { path: request.url, error: String(error) });
      response.destroy();
    });
  };
}

async function serve(
  find: (path: string) => Route | undefined,
  request: HttpRequest,
  response: HttpResponse,
): Promise<void> {
  // No route reads a request body.
  request.resume();
  const [path = '', query = ''] = splitOnce(request.url ?? '', '?');
  const route = find(path);
  if (route === undefined) errorText(response, 404, '404 page not found');
  else await route(request.method, new URLSearchParams(query), response);
}

function serveVersion(method: string | undefined, health: HealthSource, response: HttpResponse): void {
  if (!isGet(method, response)) return;
  const { server, cluster, storage } = health.versions();
  response.setHeader('Content-Type', 'application/json');
  response.end(JSON.stringify({ etcdserver: server, etcdcluster: cluster, storage }));
}

/** Omits etcd's `cmdline`, because the endpoint needs no login and flags can contain secrets. */
function serveVars(method: string | undefined, response: HttpResponse): void {
  if (!isGet(method, response)) return;
  response.setHeader('Content-Type', 'application/json; charset=utf-8');
  response.end(JSON.stringify({ file_descriptor_limit: fileDescriptorLimit() }));
}

async function serveMetrics(type: string, text: string | Promise<string>, response: HttpResponse): Promise<void> {
  response.setHeader('Content-Type', type);
  response.end(await text);
}

/**
 * Formats the revision history. It has hundreds of constantly changing series, so regular scrapes
 * omit it.
 */
function pastRevisionsText(notes: readonly RevisionSample[]): string {
  const name = 'quorate_noted_revision';
  const head = [`# HELP ${name} The latest revision at the given time.`, `# TYPE ${name} gauge`];
  const samples = notes.map(([atMs, revision]) => `${name}{time="${new Date(atMs).toISOString()}"} ${revision}`);
  return [...head, ...samples, ''].join('\n');
}

function splitOnce(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at === -1 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}
