import { KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import { StartError } from '../common/start-error.ts';
import type { PeerExposure } from '../peers/peer-transport.ts';
import { PeerPortGuard, type PeerPortGuardOptions } from './peer-port-guard.ts';

const network: PeerExposure = { to: 'network', problem: 'the port is open' };
const host: PeerExposure = { to: 'host' };

/** The guard of member 1, whose port has `exposure` once authentication is enabled. */
function guardWith(exposure: PeerExposure | undefined, ids: readonly bigint[] = [1n], config: object = {}) {
  const auth = { enabled: true };
  const members = { has: (id: bigint) => ids.includes(id), records: () => ids.map((id) => ({ id, name: '' })) };
  const state = { auth, members };
  const failures: unknown[] = [];
  const reads: ((error?: KvError) => void)[] = [];
  const guard = new PeerPortGuard({
    memberId: 1n,
    config: { discovery: undefined, initialCluster: [{}], ...config },
    runtime: {
      peers: { exposure: (hasAuth: boolean) => (hasAuth ? exposure : undefined) },
      onFatal: (error: unknown) => failures.push(error),
    },
    reads: { confirm: (done: () => void) => reads.push(done) },
    live: { current: state, state },
  } as unknown as PeerPortGuardOptions);
  return { guard, auth, failures, reads };
}

test.each<[string, boolean, Parameters<typeof guardWith>]>([
  ['is alone', true, [host]],
  ['has a protected port', false, [undefined]],
  ['has another member', false, [host, [1n, 2n]]],
  ['has not applied its own addition', false, [host, [2n]]],
  ['discovers its peers', false, [host, [1n], { discovery: {} }]],
  ['has peers in its settings', false, [host, [1n], { initialCluster: [{}, {}] }]],
])('a member that %s rejects all peers: %s', (_name, isClosed, settings) => {
  expect(guardWith(...settings).guard.isClosed).toBe(isClosed);
});

test('a single member still hears from a leader while its client port is just as open', () => {
  const { guard, auth } = guardWith(host);
  auth.enabled = false;
  expect(guard.isClosed).toBe(false);
});

test.each([
  ['has caught up', undefined],
  ['finds no leader', new KvError('timeout')],
])('stops a member that receives authentication and %s', (_name, error) => {
  const { guard, failures, reads } = guardWith(network);
  guard.authChanged();
  reads[0]!(error);
  expect(failures).toEqual([new StartError('the port is open')]);
});

test('keeps a member running that replays an auth enable and a later auth disable', () => {
  const { guard, auth, failures, reads } = guardWith(network);
  guard.authChanged();
  auth.enabled = false;
  reads[0]!();
  expect(failures).toEqual([]);
});
