import { Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { Caller } from '../calls/caller.ts';
import { embeddedEndpoint } from '../calls/embedded-pool.ts';
import { RpcError } from '../common/errors.ts';
import { eraseHistory } from './erase-history.ts';

test.for([
  [Status.UNAVAILABLE, true, 'the erasure was interrupted; run it again (the cause)'],
  [Status.UNAVAILABLE, false, 'the cause'],
  [Status.FAILED_PRECONDITION, true, 'the cause'],
  [
    Status.UNIMPLEMENTED,
    true,
    'cannot erase the history: the process that runs the member has version 0.18.0; upgrade it',
  ],
] as const)('explains the status %s of an embedded handle (sent: %s)', async ([status, sent, message]) => {
  const error = new RpcError({ status, sent, endpoint: embeddedEndpoint, details: 'the cause' });
  const serverStream = () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(error) }) });
  await expect(eraseHistory({ serverStream } as unknown as Caller, {})).rejects.toMatchObject({ status, message });
});
