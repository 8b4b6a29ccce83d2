import type { ApplyResult } from '@quorate/apply';
import type { AuthStore } from '@quorate/auth';
import { Deferred } from '@quorate/base';
import { InternalRaftRequest, KvError } from '@quorate/proto';
import { type Reply, StatusError } from '@quorate/rpc';
import { expect, test, vi } from 'vitest';
import type { ProposalDone } from '../consensus/proposals.ts';
import { openAccessWith } from '../testing/open-access.ts';
import type { AccessOptions } from './access.ts';

/** Proposes a request that the cluster supports only after `agreed` resolves. */
function setUp() {
  const agreed = new Deferred<void>();
  let isKnown = false;
  agreed.promise.then(
    () => (isKnown = true),
    () => {},
  );
  const propose = (_request: InternalRaftRequest, done: ProposalDone): never => {
    if (!isKnown) throw new KvError('notCapable');
    done({ response: Buffer.from('done') } as ApplyResult, Buffer.alloc(0));
    return undefined as never;
  };
  const access = openAccessWith({ proposals: { propose }, features: { admit: () => agreed.promise } });
  const result = new Promise((resolve) => {
    const reply = { encoded: resolve, fail: resolve } as Partial<Reply<unknown>> as Reply<unknown>;
    access.propose(undefined, InternalRaftRequest.create(), reply);
  });
  return { agreed, result };
}

test('delays a proposal until all members are known to support it', async () => {
  const { agreed, result } = setUp();
  agreed.resolve();
  expect(await result).toEqual(Buffer.from('done'));
});

test('rejects a request that a member does not support and names that member', async () => {
  const { agreed, result } = setUp();
  const older = new StatusError(9, 'all members must have kvd 0.6.0 or later; b has 0.5.0');
  agreed.reject(older);
  expect(await result).toBe(older);
});

// A client's probes rely on this to find a member that cannot reach its leader.
test.each([
  ['succeeds', undefined, 'userEmpty'],
  ['fails', new KvError('timeout'), 'timeout'],
])('rejects an anonymous caller only after a linearizable read, which %s', (_, readError, code) => {
  const confirm = vi.fn<AccessOptions['reads']['confirm']>();
  const auth = { enabled: true, rightsOf: () => undefined } as Partial<AuthStore> as AuthStore;
  const access = openAccessWith({ auth: () => auth, reads: { confirm } });
  const [fail, run] = [vi.fn(), vi.fn()];
  access.admit(undefined, 'anything', undefined, { fail }, run);
  expect(fail).not.toHaveBeenCalled();
  confirm.mock.calls[0]![0](readError);
  expect([fail.mock.calls, run.mock.calls]).toMatchObject([[[{ code }]], []]);
});
