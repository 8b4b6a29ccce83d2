/**
 * Serves the dashboard: static files, loaded on the first request. The page gets its data from the
 * JSON gateway and /metrics; its sources are in `packages/dashboard`.
 */
import { createHash } from 'node:crypto';
import { extname } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { Logger } from '@quorate/base';
import type { HttpListener, HttpRequest, HttpResponse } from '@quorate/rpc';
import { errorText, isGet } from './respond.ts';

const root = '/dashboard';

const types: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
};

/**
 * Security headers that allow only the page's own scripts, block requests to other hosts, forbid
 * framing, and prevent strings from being parsed as markup.
 */
const headers: Readonly<Record<string, string>> = {
  'Content-Security-Policy': [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  // Browsers revalidate on every load, and get 304 while the file is unchanged.
  'Cache-Control': 'no-cache',
  Vary: 'Accept-Encoding',
};

interface PageFile {
  readonly type: string;
  readonly etag: string;
  readonly plain: Buffer;
  readonly packed: Buffer;
}

/** The dashboard's files by URL path. */
type PageFiles = ReadonlyMap<string, PageFile>;

/** Returns whether a URL belongs to the dashboard. */
export function isDashboardPath(url = ''): boolean {
  return /^\/dashboard(?:[/?]|$)/.test(url);
}

export function serveDashboard(logger: Logger): HttpListener {
  let loading: Promise<PageFiles> | undefined;
  const load = (): Promise<PageFiles> => {
    loading ??= loadFiles().catch((error: unknown) => {
      logger.warn('cannot load the dashboard', { reason: String(error) });
      // The next request tries again.
      loading = undefined;
      return new Map<string, PageFile>();
    });
    return loading;
  };
  return (request, response) => {
    request.resume();
    void load().then((files) => serve(files, request, response));
  };
}

function serve(files: PageFiles, request: HttpRequest, response: HttpResponse): void {
  const path = (request.url ?? '').replace(/\?.*$/s, '');
  const file = files.get(path);
  if (path === `${root}/`) {
    response.statusCode = 308;
    // The redirect is relative, because a proxy may serve the member under a path prefix.
    response.setHeader('Location', '../dashboard');
    response.end();
  } else if (file === undefined) errorText(response, 404, '404 page not found');
  else if (isGet(request.method, response)) send(file, request, response);
}

function send({ type, etag, plain, packed }: PageFile, request: HttpRequest, response: HttpResponse): void {
  for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
  response.setHeader('ETag', etag);
  if (request.headers['if-none-match'] === etag) {
    response.statusCode = 304;
    response.end();
    return;
  }
  const takesPacked = /\bgzip\b/.test(String(request.headers['accept-encoding'] ?? ''));
  const body = takesPacked ? packed : plain;
  if (takesPacked) response.setHeader('Content-Encoding', 'gzip');
  response.setHeader('Content-Type', type);
  response.setHeader('Content-Length', body.length);
  response.end(body);
}

/** The files are compiled into a module, so that bundlers include them like any other code. */
async function loadFiles(): Promise<PageFiles> {
  const { pageFiles } = await import('@quorate/dashboard/page');
  const files = Object.entries(pageFiles).map(async ([name, text]): Promise<[string, PageFile]> => {
    const plain = Buffer.from(text);
    const file = {
      type: types[extname(name)] ?? 'application/octet-stream',
      etag: `"${createHash('sha256').update(plain).digest('base64url')}"`,
      plain,
      packed: await promisify(gzip)(plain),
    };
    return [name === 'index.html' ? root : `${root}/${name}`, file];
  });
  return new Map(await Promise.all(files));
}
