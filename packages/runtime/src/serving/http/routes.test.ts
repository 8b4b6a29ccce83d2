import { createServer, type IncomingHttpHeaders, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { silentLogger, silentMeter } from '@quorate/base';
import { AlarmType, KvError } from '@quorate/proto';
import type { HttpListener } from '@quorate/rpc';
import { afterEach, describe, expect, test } from 'vitest';
import { PromMeter } from '../../prometheus.ts';
import type { HealthSource } from './health-source.ts';
import { makeRoutes, type RouteOptions } from './routes.ts';

const healthy: HealthSource = {
  alarms: () => [],
  hasLeader: () => true,
  isLearner: () => false,
  serializableRead: async () => {},
  linearizableRead: async () => {},
  checkDisk: async () => {},
  space: () => ({ pressure: 'high', inUseBytes: 85, quotaBytes: 100, run: 'kvctl compaction 7 --physical' }),
  problems: () => [{ level: 'warn', message: 'the disk fills up', facts: { free: '9 %' } }],
  versions: () => ({ server: '3.6.14', cluster: '3.6.0', storage: '3.6.0' }),
};

interface Result {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

function get(
  path: string,
  source: Partial<HealthSource> = {},
  options: {
    method?: string;
    port?: 'client' | 'metrics';
    meter?: PromMeter;
    dashboard?: RouteOptions['dashboard'];
  } = {},
): Promise<Result> {
  const routes = makeRoutes({
    health: { ...healthy, ...source },
    metrics: { contentType: 'text/plain; version=0.0.4', text: async () => options.meter?.text() ?? 'a_metric 1\n' },
    meter: options.meter ?? silentMeter,
    pastRevisions: () => [
      [Date.UTC(2026, 5, 1, 11, 42), 7],
      [Date.UTC(2026, 5, 1, 11, 43), 9],
    ],
    logger: silentLogger,
    gateway: ({ url }, response) => response.end(`gateway ${url}`),
    dashboard: options.dashboard,
  });
  const server = createServer(routes[options.port ?? 'client']);
  servers.push(server);
  return new Promise((resolve, reject) => {
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo;
      const call = request(
        { host: '127.0.0.1', port, path, method: options.method ?? 'GET', agent: false },
        (response) => {
          let body = '';
          response.on('data', (chunk) => {
            body += chunk;
          });
          response.on('end', () => resolve({ status: response.statusCode, headers: response.headers, body }));
        },
      );
      call.on('error', reject);
      call.end();
    });
  });
}

const noLeader = { hasLeader: () => false, linearizableRead: () => Promise.reject(new KvError('noLeader')) };
const rejects = () => Promise.reject(new KvError('stopped'));

// The expected bodies match etcd 3.5.30 byte for byte.
test('/health returns 200 with health as a string', async () => {
  const { status, headers, body } = await get('/health');
  expect({ status, body }).toEqual({ status: 200, body: '{"health":"true","reason":""}' });
  expect(headers['content-type']).toBe('text/plain; charset=utf-8');
});

test('/health?verbose includes storage usage and active problems', async () => {
  const { body } = await get('/health?verbose');
  const space = { pressure: 'high', inUseBytes: 85, quotaBytes: 100, run: 'kvctl compaction 7 --physical' };
  const problems = [{ level: 'warn', problem: 'the disk fills up', free: '9 %' }];
  expect(JSON.parse(body)).toEqual({ health: 'true', reason: '', space, problems });
});

test.each(['POST', 'HEAD', 'DELETE'])('/health rejects %s with 405 and an Allow header', async (method) => {
  const { status, headers, body } = await get('/health', {}, { method });
  expect(status).toBe(405);
  expect(headers).toMatchObject({ allow: 'GET', 'x-content-type-options': 'nosniff', 'content-length': '19' });
  expect(body).toBe(method === 'HEAD' ? '' : 'Method Not Allowed\n');
});

test.each([
  ['a NOSPACE alarm', { alarms: () => [AlarmType.NOSPACE] }, 'ALARM NOSPACE'],
  ['a CORRUPT alarm', { alarms: () => [AlarmType.CORRUPT] }, 'ALARM CORRUPT'],
  ['an unknown alarm', { alarms: () => [9] }, 'ALARM UNKNOWN'],
  ['no leader', noLeader, 'RAFT NO LEADER'],
  [
    'a failing read',
    { linearizableRead: () => Promise.reject(new KvError('timeout')) },
    'RANGE ERROR:etcdserver: request timed out',
  ],
])('/health returns 503 with %s', async (_what, source, reason) => {
  const { status, headers, body } = await get('/health', source);
  expect({ status, body }).toEqual({ status: 503, body: `{"health":"false","reason":"${reason}"}\n` });
  expect(headers['x-content-type-options']).toBe('nosniff');
});

test('/health reports an alarm before a missing leader', async () => {
  const { body } = await get('/health', { ...noLeader, alarms: () => [AlarmType.NOSPACE] });
  expect(body).toContain('ALARM NOSPACE');
});

test('/health can exclude one or more alarms', async () => {
  const alarms = () => [AlarmType.NOSPACE, AlarmType.CORRUPT];
  expect((await get('/health?exclude=NOSPACE', { alarms })).body).toContain('ALARM CORRUPT');
  expect((await get('/health?exclude=NOSPACE&exclude=CORRUPT', { alarms })).status).toBe(200);
  expect((await get('/health?exclude=nospace', { alarms })).status).toBe(503);
});

test('/health?serializable=true checks only the local member', async () => {
  expect((await get('/health?serializable=true', noLeader)).status).toBe(200);
  expect((await get('/health?serializable=yes', noLeader)).status).toBe(503);
  const { body } = await get('/health?serializable=true', { serializableRead: rejects });
  expect(body).toContain('RANGE ERROR:etcdserver: server stopped');
});

test('/health updates its success and failure counters', async () => {
  const meter = new PromMeter({ processMetrics: false });
  await get('/health', {}, { meter });
  await get('/health', noLeader, { meter });
  const text = await meter.text();
  expect(text).toMatch(/^etcd_server_health_success 1$/m);
  expect(text).toMatch(/^etcd_server_health_failures 1$/m);
});

describe('/livez and /readyz', () => {
  test('return ok', async () => {
    for (const path of ['/livez', '/readyz', '/livez/serializable_read', '/readyz/non_learner']) {
      const { status, headers, body } = await get(path);
      expect({ path, status, body }).toEqual({ path, status: 200, body: 'ok\n' });
      expect(headers['x-content-type-options']).toBe('nosniff');
    }
  });

  test('only /livez fails on a hung disk, unless that check is excluded', async () => {
    const hung = { checkDisk: () => Promise.reject(new Error('stalled')) };
    expect(await get('/livez', hung)).toMatchObject({ status: 503, body: expect.stringContaining('[-]disk failed') });
    expect((await get('/livez?exclude=disk', hung)).status).toBe(200);
    expect((await get('/readyz', hung)).status).toBe(200);
  });

  test('list their checks with ?verbose', async () => {
    expect((await get('/livez?verbose')).body).toBe('[+]serializable_read ok\n[+]disk ok\nok\n');
    expect((await get('/readyz?verbose')).body.split('\n').sort()).toEqual(
      [
        '',
        '[+]data_corruption ok',
        '[+]linearizable_read ok',
        '[+]non_learner ok',
        '[+]serializable_read ok',
        'ok',
      ].sort(),
    );
    expect((await get('/readyz/linearizable_read?verbose')).body).toBe('[+]linearizable_read ok\nok\n');
  });

  test('list all checks when one fails', async () => {
    const { status, body } = await get('/readyz', noLeader);
    expect(status).toBe(503);
    expect(body.split('\n')).toEqual([
      '[+]data_corruption ok',
      '[+]serializable_read ok',
      '[-]linearizable_read failed: etcdserver: no leader',
      '[+]non_learner ok',
      '',
      '',
    ]);
  });

  test('a member without a leader is live but not ready', async () => {
    expect((await get('/livez', noLeader)).status).toBe(200);
    expect((await get('/readyz', noLeader)).status).toBe(503);
  });

  test.each([
    ['data_corruption', { alarms: () => [AlarmType.CORRUPT] }, 'alarm activated: CORRUPT'],
    ['non_learner', { isLearner: () => true }, 'not supported for learner'],
    ['serializable_read', { serializableRead: rejects }, 'etcdserver: server stopped'],
  ])('%s can fail independently', async (name, source, reason) => {
    expect((await get(`/readyz/${name}`, source)).body).toBe(`[-]${name} failed: ${reason}\n\n`);
    expect((await get(`/readyz?exclude=${name}`, source)).status).toBe(200);
  });

  test('reject unknown checks and methods other than GET', async () => {
    expect((await get('/livez/linearizable_read')).status).toBe(404);
    expect((await get('/readyz/')).status).toBe(404);
    expect((await get('/readyz/constructor')).status).toBe(404);
    expect((await get('/livezz')).status).toBe(404);
    expect((await get('/readyz', {}, { method: 'POST' })).status).toBe(405);
    expect((await get('/readyz?exclude=nope')).status).toBe(200);
  });

  test('count results per check', async () => {
    const meter = new PromMeter({ processMetrics: false });
    await get('/readyz', noLeader, { meter });
    const text = await meter.text();
    expect(text).toContain('etcd_server_healthcheck{name="linearizable_read",type="readyz"} 0');
    expect(text).toContain('etcd_server_healthcheck{name="serializable_read",type="readyz"} 1');
    expect(text).toContain('etcd_server_healthchecks_total{name="linearizable_read",status="error",type="readyz"} 1');
    expect(text).toContain('etcd_server_healthchecks_total{name="serializable_read",status="success",type="livez"} 0');
  });
});

describe('other paths', () => {
  test("/version matches etcd's format", async () => {
    const { headers, body } = await get('/version');
    expect(headers['content-type']).toBe('application/json');
    expect(body).toBe('{"etcdserver":"3.6.14","etcdcluster":"3.6.0","storage":"3.6.0"}');
    expect((await get('/version', {}, { method: 'POST' })).status).toBe(405);
  });

  test('/debug/vars returns the file descriptor limit, on client ports only', async () => {
    expect(JSON.parse((await get('/debug/vars')).body)).toEqual({ file_descriptor_limit: expect.any(Number) });
    expect((await get('/debug/vars', {}, { method: 'POST' })).status).toBe(405);
    expect((await get('/debug/vars', {}, { port: 'metrics' })).status).toBe(404);
  });

  test('/metrics returns the metrics', async () => {
    expect((await get('/metrics')).body).toBe('a_metric 1\n');
  });

  test('/metrics?past-revisions returns only the revision history', async () => {
    const { headers, body } = await get('/metrics?past-revisions');
    expect(headers['content-type']).toBe('text/plain; version=0.0.4');
    expect(body).toBe(
      [
        '# HELP quorate_noted_revision The latest revision at the given time.',
        '# TYPE quorate_noted_revision gauge',
        'quorate_noted_revision{time="2026-06-01T11:42:00.000Z"} 7',
        'quorate_noted_revision{time="2026-06-01T11:43:00.000Z"} 9',
        '',
      ].join('\n'),
    );
  });

  test.each(['/', '/nope', '/health/x', '*'])("%s returns Go's 404 text", async (path) => {
    const { status, headers, body } = await get(path);
    expect({ status, body }).toEqual({ status: 404, body: '404 page not found\n' });
    expect(headers['x-content-type-options']).toBe('nosniff');
  });

  test('routes /v3/ to the gateway on client ports', async () => {
    expect((await get('/v3/kv/put', {}, { method: 'POST' })).body).toBe('gateway /v3/kv/put');
    expect((await get('/v3beta/kv/put', {}, { method: 'POST' })).body).toBe('gateway /v3beta/kv/put');
    expect((await get('/v3/kv/put', {}, { port: 'metrics' })).status).toBe(404);
  });

  test('serves the dashboard and its gateway only on the configured kind of port', async () => {
    const gateway: HttpListener = ({ url }, response) => response.end(`gateway ${url}`);
    const statuses = async (at: 'client' | 'metrics'): Promise<(number | undefined)[]> => {
      const send = (path: string, port: 'client' | 'metrics') => get(path, {}, { port, dashboard: { at, gateway } });
      const responses = [send('/dashboard/', 'client'), send('/dashboard/', 'metrics'), send('/v3/a', 'metrics')];
      return (await Promise.all(responses)).map(({ status }) => status);
    };
    expect(await statuses('client')).toEqual([308, 404, 404]);
    expect(await statuses('metrics')).toEqual([404, 308, 200]);
  });

  test('does not serve /version on a metrics port', async () => {
    expect((await get('/version', {}, { port: 'metrics' })).status).toBe(404);
    expect((await get('/health', {}, { port: 'metrics' })).status).toBe(200);
    expect((await get('/metrics', {}, { port: 'metrics' })).status).toBe(200);
  });
});
