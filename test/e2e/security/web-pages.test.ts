/** Checks in Chromium which web pages reach a member that has no security setting. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { type AddressInfo, connect, type Server } from 'node:net';
import { pipeline } from 'node:stream';
import { createServer as createTlsServer } from 'node:tls';
import { needs } from '@quorate/base/testing';
import type { Browser, Page } from 'playwright-core';
import { open, type Quorate } from 'quorate';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { chromiumProgram, DashboardPage, openBrowser } from '../../support/dashboard/dashboard-browser.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const needsChromium = needs('chromium', chromiumProgram !== undefined);

let browser: Browser;
let cluster: KvdCluster;
let db: Quorate;
let kvdPort: number;

beforeAll(async () => {
  if (chromiumProgram === undefined) return;
  [browser, cluster, db] = await Promise.all([
    // A name that resolves to the member is what a page has after DNS rebinding.
    openBrowser(['--host-resolver-rules=MAP *.test 127.0.0.1', '--no-proxy-server']),
    KvdCluster.start(1),
    open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], enableGrpcGateway: true }),
  ]);
  kvdPort = Number(cluster.endpoints[0]!.split(':')[1]);
});

afterAll(() => Promise.all([browser?.close(), cluster?.close(), db?.close()]));

const everything = { reads: true, writes: true, opensWebSocket: true };
const nothing = { reads: false, writes: false, opensWebSocket: false };

describe.for(['kvd', 'open'])('with the defaults of %s', (kind) => {
  const portOf = (): number => (kind === 'kvd' ? kvdPort : db.clientPorts[0]!);

  test('a page of another origin has no access', needsChromium, async () => {
    const site = await listen(createServer((_request, response) => response.end('another site')));
    const page = await visit(`http://127.0.0.1:${site}`);
    expect(await accessOf(page, `http://127.0.0.1:${portOf()}`, portOf())).toEqual(nothing);
  });

  test('a rebound page has no access', needsChromium, async () => {
    const url = `http://rebound.test:${portOf()}`;
    expect(await accessOf(await visit(`${url}/version`), url, portOf())).toEqual(nothing);
  });

  test("the member's own page has full access", needsChromium, async () => {
    const url = `http://localhost:${portOf()}`;
    expect(await accessOf(await visit(`${url}/version`), url, portOf())).toEqual(everything);
  });
});

test('a page behind a TLS proxy that keeps Host has full access', needsChromium, async () => {
  const proxy = createTlsServer(certificate(), (socket) =>
    pipeline(socket, connect(kvdPort, '127.0.0.1'), socket, () => {}),
  );
  const url = `https://proxy.test:${await listen(proxy)}`;
  expect(await accessOf(await visit(`${url}/version`), url, kvdPort)).toEqual(everything);
});

test('the dashboard works behind a TLS proxy that rewrites Host', needsChromium, async () => {
  const { page } = await dashboardAt(`https://proxy.test:${await listen(createSecureServer(certificate(), forward))}`);
  await page.getByText('Storage on m1').waitFor();
  expect(await page.getByRole('alert').first().textContent()).toBe('');
});

test('the dashboard names the flag that would allow its host or origin', needsChromium, async () => {
  const rejectionAt = async (url: string): Promise<string | null> =>
    (await dashboardAt(url)).page.getByText(/^Rejected since/).textContent();
  expect(await rejectionAt(`http://kv.test:${kvdPort}`)).toMatch(/the host "kv.test" .* --host-whitelist/);
  const proxied = `http://proxy.test:${await listen(createServer(forward))}`;
  expect(await rejectionAt(proxied)).toContain(`the origin "${proxied}" is not allowed: add it to --cors`);
});

/** Tries each way in which a page can call the gateway at `url`, and checks the store on `port` for the writes. */
async function accessOf(page: Page, url: string, port: number): Promise<typeof everything> {
  const client = new Client({ endpoints: [`127.0.0.1:${port}`] });
  onTestFinished(() => client.close());
  await client.text.put('k', 'secret');
  const [reads, opensWebSocket] = await page.evaluate<[boolean, boolean]>(`(async () => {
    const post = (path, body, options) => fetch('${url}/v3/kv/' + path, { method: 'POST', body, ...options });
    const read = await post('range', '{"key":"aw=="}').then((response) => response.text(), () => '');
    for (const referrerPolicy of ['origin', 'no-referrer']) {
      await post('put', '{"key":"aw=="}', { mode: 'no-cors', referrerPolicy }).catch(() => {});
    }
    const socket = new WebSocket('${url.replace(/^http/, 'ws')}/v3/watch');
    const opens = await new Promise((resolve) => (socket.onopen = socket.onerror = ({ type }) => resolve(type === 'open')));
    return [read.includes(btoa('secret')), opens];
  })()`);
  return { reads, writes: (await client.text.get('k')) !== 'secret', opensWebSocket };
}

async function visit(url: string): Promise<Page> {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  onTestFinished(() => page.close());
  await page.goto(url);
  return page;
}

async function dashboardAt(url: string): Promise<DashboardPage> {
  const dashboard = await DashboardPage.open(browser, url);
  onTestFinished(() => dashboard.close());
  return dashboard;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Passes a request to `kvd` under its own address, as a reverse proxy does by default. */
function forward(incoming: IncomingMessage, response: ServerResponse): void {
  const headers = { ...incoming.headers, host: `127.0.0.1:${kvdPort}` };
  const target = { host: '127.0.0.1', port: kvdPort, path: incoming.url, method: incoming.method, headers };
  const outgoing = request(target, (result) => result.pipe(response.writeHead(result.statusCode!, result.headers)));
  incoming.pipe(outgoing.on('error', () => response.destroy()));
}

function certificate(): { readonly cert: Buffer; readonly key: Buffer } {
  const ca = new TestCa();
  onTestFinished(() => ca.close());
  const { cert, key } = ca.issue('proxy');
  return { cert: readFileSync(cert), key: readFileSync(key) };
}
