import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { removeDeadJob, retryDeadJobs } from '../keys/queue-changes.ts';
import { type JobRecord, QueueLocation } from '../keys/queues.ts';
import { requestRun } from '../keys/schedule-changes.ts';
import { standbyGroups } from '../keys/standby.ts';
import { deleteKey, writeKey } from '../keys/version.ts';
import { call } from './gateway.ts';
import { type Failure, failureOf } from './outcome.ts';
import { loggedIn } from './session.ts';

type Respond = (request: Record<string, unknown>) => Response | Promise<Response>;

const queue = new QueueLocation('', 'emails');
const header = { revision: '9' };
const timeout = (): Response => memberError(504, 4, 'context deadline exceeded');
const denial = (): Response => memberError(403, 7, 'etcdserver: permission denied');
const success = (): Response => Response.json({ header, succeeded: true });

beforeEach(() => void vi.stubGlobal('sessionStorage', { getItem: () => null }));
afterEach(() => void vi.unstubAllGlobals());

function memberError(status: number, code: number, message: string): Response {
  return Response.json({ error: message, message, code }, { status });
}

/** Serves one request with each function, in order. */
function serve(...responders: Respond[]): void {
  vi.stubGlobal('fetch', async (_url: string, { body }: { body: string }) => responders.shift()!(JSON.parse(body)));
}

function failure(action: Promise<unknown>, previous?: Failure): Promise<Failure> {
  return action.then(
    () => expect.unreachable('the action succeeded'),
    (error: unknown) => failureOf(error, { label: 'Failed', previous }),
  );
}

function conflictWith(value: string | undefined): Respond {
  const kvs = value === undefined ? [] : [{ key: btoa('k'), value: btoa(value), mod_revision: '4' }];
  return () => Response.json({ header, responses: [{ response_range: { kvs } }] });
}

function deadJobs(ids: readonly string[], more = false): Respond {
  const value = btoa(JSON.stringify({ data: 1, priority: 0, attempts: 1, backoffMs: 0, failed: 1, place: '' }));
  const kvs = ids.map((id) => ({ key: queue.encode(queue.keys.list('dead') + id), value, mod_revision: '5' }));
  return () => Response.json({ header, kvs, more });
}

test.each<[string, Respond]>([
  ['an exceeded deadline', timeout],
  ['a lost leader', () => memberError(503, 14, 'etcdserver: no leader')],
  ['a canceled request', () => memberError(499, 1, 'etcdserver: request canceled')],
  ['an internal error', () => memberError(500, 13, 'internal error')],
  ['a lost connection', () => Promise.reject(new TypeError('Failed to fetch'))],
  ["a proxy's error page", () => new Response('<h1>Bad Gateway</h1>', { status: 502 })],
  ["a proxy's login page", () => new Response('<h1>Sign in</h1>')],
  ["a proxy's JSON", () => Response.json({ code: 3, message: 'upstream timed out' }, { status: 504 })],
  ['a truncated response', () => new Response('{"header":')],
])('leaves the outcome open after %s', async (_, respond) => {
  serve(respond, respond);
  const unknown = { isRejected: false, text: expect.stringMatching(/^Not confirmed: .*may have been applied/) };
  expect([await failure(writeKey('k', 'v', 3)), await failure(call('lease/revoke'))]).toEqual([unknown, unknown]);
});

test.each<[string, Respond]>([
  ['permission denied', denial],
  [
    'the store is full; the Cluster view shows how to free space',
    () => memberError(429, 8, 'etcdserver: mvcc: database space exceeded'),
  ],
  [
    'the change could cost the quorum, because a member is down or has only just connected',
    () => memberError(503, 14, 'etcdserver: unhealthy cluster'),
  ],
  ['the key was modified by another client', conflictWith('other')],
  ['the key was deleted by another client', conflictWith(undefined)],
])('mentions no resend for "%s", which an earlier copy does not explain', async (reason, respond) => {
  serve(respond);
  expect(await failure(writeKey('k', 'v', 3))).toEqual({ isRejected: true, text: `Rejected: ${reason}.` });
});

test('does not deny a change that may have conflicted with itself', async () => {
  serve(conflictWith('v'), conflictWith(undefined));
  expect((await failure(writeKey('k', 'v', 3))).text).toBe('Nothing left to do: the key already has this value.');
  expect((await failure(deleteKey('k', 3))).text).toBe('Nothing left to do: the key is already deleted.');
});

test('does not deny a change whose resent copy the member rejects', async () => {
  serve(
    () => memberError(404, 5, 'etcdserver: requested lease not found'),
    () => Response.json({ header }),
  );
  const job = { id: 'a', modRevision: 5 } as JobRecord;
  const open = { isRejected: false, text: expect.stringMatching(/^Rejected: .*first copy may have been applied/) };
  expect([await failure(call('lease/revoke')), await failure(removeDeadJob(queue, job))]).toEqual([open, open]);
});

test('a rejected retry does not settle an earlier attempt', async () => {
  serve(timeout, denial, denial);
  const first = await failure(call('kv/put'));
  expect(await failure(call('kv/put'), await failure(call('kv/put'), first))).toEqual({
    isRejected: false,
    text: 'Rejected: permission denied. An earlier attempt may have been applied. Check before you try again.',
  });
});

test('a timeout before the first change is a rejection', async () => {
  serve(timeout, timeout);
  const rejected = { isRejected: true, text: 'Failed: the cluster did not respond in time.' };
  expect([await failure(requestRun(queue)), await failure(retryDeadJobs(queue, () => {}))]).toEqual([
    rejected,
    rejected,
  ]);
});

test.each<[RegExp, Respond[]]>([
  [/^Rejected: permission denied/, [deadJobs(['a', 'b']), denial, denial]],
  [/^Not confirmed: the cluster did not respond/, [deadJobs(['a', 'b']), denial, timeout]],
  [/^Incomplete: retried 1 job, .*denied\. The rest was rejected/, [deadJobs(['a', 'b']), denial, success]],
  [/^Incomplete: retried 1 job, .*More changes may have/, [deadJobs(['a', 'b']), timeout, success]],
  [/^Incomplete: retried 1 job, .*in time/, [deadJobs(['a'], true), success, timeout]],
])('retrying all dead jobs accounts for every step: %s', async (text, responders) => {
  serve(...responders);
  expect((await failure(retryDeadJobs(queue, () => {}))).text).toMatch(text);
});

test('sends no further step of an action once another user has logged in', async () => {
  const items = new Map<string, string>();
  const [getItem, setItem, removeItem] = [items.get, items.set, items.delete].map((method) => method.bind(items));
  for (const name of ['sessionStorage', 'localStorage']) vi.stubGlobal(name, { getItem, setItem, removeItem });
  loggedIn('alice', 'token of alice');
  const retry = vi.fn(success);
  serve((request) => {
    loggedIn('bob', 'token of bob');
    return deadJobs(['a'])(request);
  }, retry);
  await expect(retryDeadJobs(queue, () => {})).rejects.toThrow('the user has logged out');
  expect(retry).not.toHaveBeenCalled();
});

test('standby groups do not load without a quorum', async () => {
  const kvs = [{ key: btoa('standby/web/active/0'), value: btoa('{"name":"h1"}') }];
  const respond: Respond = ({ serializable }) => (serializable ? Response.json({ header, kvs }) : timeout());
  serve(respond, respond);
  await expect(standbyGroups(new AbortController().signal)).rejects.toThrow('did not respond in time');
});
