/** Differential test of the KV service against a simple reference model, over random histories. */
import { finishSteps } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import {
  CompactionResponse,
  DeleteRangeResponse,
  KvError,
  PutRequest,
  PutResponse,
  RangeResponse,
  type ResponseHeader,
  TxnResponse,
} from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  checkDeleteRangeRequest,
  checkPutRequest,
  checkRangeRequest,
  checkTxnRequest,
  isReadonlyTxn,
} from './check.ts';
import { RangeScan, rangeParts, rangeResponse } from './range.ts';
import type { ApplyResult } from './response.ts';
import { type KvRequest, knownLeases, kvRequests, rangeRequests } from './testing/arbitraries.ts';
import { Reference, Rejected } from './testing/reference.ts';
import { TestStateMachine, testPrefix } from './testing/test-state-machine.ts';
import { readonlyTxnResponse } from './txn.ts';

type Result = { readonly rejected: string } | { header: ResponseHeader | undefined };

/** Runs a request through the server's path: validation, then the log or a read view. */
function actual(machine: TestStateMachine, { kind, request }: KvRequest): Result {
  try {
    switch (kind) {
      case 'range':
        checkRangeRequest(request);
        return RangeResponse.decode(rangeResponse(machine.store.read(), request, testPrefix));
      case 'put':
        checkPutRequest(request);
        return decoded(machine.propose({ put: request }), PutResponse.decode);
      case 'deleteRange':
        checkDeleteRangeRequest(request);
        return decoded(machine.propose({ deleteRange: request }), DeleteRangeResponse.decode);
      case 'txn':
        checkTxnRequest(request, 128);
        if (!isReadonlyTxn(request)) return decoded(machine.propose({ txn: request }), TxnResponse.decode);
        return TxnResponse.decode(finishSteps(readonlyTxnResponse(machine.store.read(), request, testPrefix, 500))!);
      case 'compact':
        return decoded(machine.propose({ compaction: request }), CompactionResponse.decode);
    }
  } catch (error) {
    if (error instanceof KvError) return { rejected: error.code };
    throw error;
  }
}

function decoded<T extends Result>(result: ApplyResult, decode: (bytes: Buffer) => T): Result {
  if (result instanceof KvError) return { rejected: result.code };
  const response = decode(result.response);
  expect(result.revision).toBe('header' in response ? response.header?.revision : undefined);
  return response;
}

/** Runs a request on the reference model. Validation is tested separately. */
function expected(reference: Reference, { kind, request }: KvRequest): Result {
  try {
    switch (kind) {
      case 'range':
        return reference.range(request);
      case 'put':
        return reference.put(request);
      case 'deleteRange':
        return reference.deleteRange(request);
      case 'txn':
        checkTxnRequest(request, 128);
        return reference.txn(request);
      case 'compact':
        return reference.compact(request.revision);
    }
  } catch (error) {
    if (error instanceof KvError || error instanceof Rejected) return { rejected: error.code };
    throw error;
  }
}

/** The ids and term in the outer header are specific to the member. */
function withoutMember(response: Result): Result {
  if (!('header' in response) || response.header === undefined) return response;
  expect(response.header).toMatchObject({ clusterId: 1n, memberId: 2n, raftTerm: 3 });
  return { ...response, header: { ...response.header, clusterId: 0n, memberId: 0n, raftTerm: 0 } };
}

test('matches the reference model for any history of requests', async () => {
  const histories = fc.array(kvRequests, { minLength: 5, maxLength: 30 });
  await fc.assert(
    fc.asyncProperty(histories, fc.boolean(), async (history, compactAtOnce) => {
      const machine = await TestStateMachine.open({ leases: knownLeases });
      const reference = new Reference(knownLeases);
      for (const item of history) {
        expect(withoutMember(actual(machine, item))).toEqual(expected(reference, item));
        if (compactAtOnce) machine.settle();
      }
      machine.settle();
      expect(machine.fatals).toEqual([]);
      expect(machine.store.currentRevision).toBe(reference.revision);
      expect(machine.store.compactRevision).toBe(reference.compacted);
    }),
    { numRuns: scaled(400) },
  );
}, 60_000);

test('an incremental range scan matches a one-step read despite concurrent writes', async () => {
  const histories = fc.array(kvRequests, { minLength: 5, maxLength: 20 });
  await fc.assert(
    fc.asyncProperty(
      histories,
      rangeRequests,
      fc.integer({ min: 1, max: 60 }),
      async (history, request, sliceBytes) => {
        const machine = await TestStateMachine.open({ leases: knownLeases });
        for (const item of history) if (item.kind !== 'compact') actual(machine, item);
        const view = machine.store.read();
        const whole = outcomeOf(() => rangeParts(view, request));
        const sliced = outcomeOf(() => {
          const scan = new RangeScan(view, request);
          let slices = 0;
          while (!scan.step({ sizeBytesMax: sliceBytes })) {
            slices++;
            machine.do({ put: PutRequest.create({ key: Buffer.from(`b${slices}`) }) });
          }
          return scan.parts();
        });
        expect(sliced).toEqual(whole);
      },
    ),
    { numRuns: scaled(150) },
  );
}, 60_000);

function outcomeOf<T>(run: () => T): T | { rejected: string } {
  try {
    return run();
  } catch (error) {
    if (error instanceof KvError) return { rejected: error.code };
    throw error;
  }
}
