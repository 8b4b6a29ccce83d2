import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import {
  ConfChange,
  ConfChangeType,
  InternalRaftRequest,
  KvError,
  MemberRecord,
  PutRequest,
  RequestId,
} from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { CountingMeter } from '../testing/counting-meter.ts';
import { applyLagMax, type Proposal, Proposals, type ProposalsOptions } from './proposals.ts';
import { RequestTimeout } from './request-timeout.ts';

interface Overrides extends Partial<ProposalsOptions> {
  readonly applyLag?: () => number;
  /** Term of the leader, if another member leads. */
  readonly forwardTerm?: number;
}

function setUp({ applyLag = () => 0, forwardTerm = 0, ...overrides }: Overrides = {}) {
  const clock = new ManualClock();
  const queued: Proposal[] = [];
  const proposals = new Proposals({
    memberId: 7n,
    clock,
    meter: silentMeter,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    maxRequestBytes: 1_000,
    node: { propose: (proposal) => void queued.push(proposal) },
    rawNode: {
      term: forwardTerm,
      get committedIndex() {
        return applyLag();
      },
    },
    leadership: { isLeader: forwardTerm === 0, timeoutError: () => new KvError('timeout') },
    state: { appliedIndex: 0 },
    ...overrides,
  });
  return { clock, queued, proposals };
}

function put(valueBytes = 1): InternalRaftRequest {
  return InternalRaftRequest.create({
    put: PutRequest.create({ key: Buffer.from('k'), value: Buffer.alloc(valueBytes) }),
  });
}

/** Returns the request ID in the proposal's entry. */
function idOf({ data, checkedIndex }: Proposal): number {
  return checkedIndex === undefined ? InternalRaftRequest.decode(data).header!.id : ConfChange.decode(data).id;
}

const applied = { response: Buffer.from('r'), revision: 5 } as never;

test('records request latency by type from arrival, with failures in a separate series', () => {
  const meter = new CountingMeter();
  const seconds: number[] = [];
  const histogram: CountingMeter['histogram'] = (spec) => {
    const counted = meter.histogram(spec);
    return { observe: (value) => seconds.push(value) > 0 && counted.observe(value) };
  };
  const { clock, queued, proposals } = setUp({
    meter: { ...silentMeter, histogram },
  });
  const ignore = (): void => {};
  for (const request of [put(), put(), put()]) proposals.propose(request, ignore);
  proposals.propose(InternalRaftRequest.create({ leaseRevoke: { id: 7n } }), ignore);
  clock.advance(20);
  const [first, second, third, revoke] = queued.map(idOf);
  proposals.resolve(first!, applied, clock.nowMs() - 10);
  proposals.resolve(second!, new KvError('leaseNotFound'));
  proposals.resolve(revoke!, applied);
  clock.advance(7_000);
  proposals.expire();
  proposals.resolve(third!, applied);
  expect(seconds).toEqual([0.01, 0.02, 0.02, 7.02]);
  const count = (labels: string) => meter.value(`etcd_server_request_duration_seconds{${labels}}`);
  expect(count('type=Put,success=true')).toBe(2);
  expect(count('type=Put,success=false')).toBe(1);
  expect(count('type=LeaseRevoke,success=true')).toBe(1);
});

describe('a proposal', () => {
  test('a proposal carries its ID and proposer, and completes once with the result for that ID', () => {
    const { queued, proposals } = setUp();
    const responses: unknown[] = [];
    proposals.propose(put(), (outcome) => responses.push(outcome));
    proposals.propose(put(), (outcome) => responses.push(outcome));
    const headers = queued.map((proposal) => InternalRaftRequest.decode(proposal.data).header!);
    expect(headers.map((header) => header.proposer)).toEqual([7n, 7n]);
    expect(headers[0]!.id).not.toBe(headers[1]!.id);
    proposals.resolve(headers[1]!.id, applied);
    proposals.resolve(headers[1]!.id, applied);
    expect(responses).toEqual([applied]);
    expect(proposals.pendingCount).toBe(1);
  });

  test('a proposal times out and is then no longer passed to Raft', () => {
    const { clock, queued, proposals } = setUp();
    const responses: unknown[] = [];
    proposals.propose(put(), (outcome) => responses.push(outcome));
    clock.advance(6_999);
    proposals.expire();
    expect(responses).toEqual([]);
    clock.advance(1);
    proposals.expire();
    expect(responses).toEqual([new KvError('timeout')]);
    expect(queued[0]!.waiting).toBe(false);
    expect(() => proposals.resolve(idOf(queued[0]!), applied)).not.toThrow();
    expect(() => proposals.reject(queued[0]!, new KvError('proposalDropped'))).not.toThrow();
    expect(responses).toHaveLength(1);
  });

  test('accepts a proposal at the size limit and rejects a larger one', () => {
    const { proposals, queued } = setUp();
    proposals.propose(put(), () => {});
    const overhead = queued[0]!.data.length - 1;
    const fitting = 1_000 - overhead - 4;
    let largest = fitting;
    while (encodedFits(proposals, largest + 1)) largest++;
    expect(queued.at(-1)!.data.length).toBe(1_000);
    expect(() => proposals.propose(put(largest + 1), () => {})).toThrow(new KvError('requestTooLarge'));
  });

  test('the size limit excludes the request ID', () => {
    const { proposals } = setUp();
    let largest = 900;
    while (encodedFits(proposals, largest + 1)) largest++;
    const requestId = RequestId.create({
      session: 2 ** 40,
      secret: 2 ** 29,
      slot: 9_999,
      sequence: 2 ** 40,
      attempt: 99,
    });
    const propose = (valueBytes: number): Proposal =>
      proposals.propose(InternalRaftRequest.create({ put: put(valueBytes).put, requestId }), () => {});
    expect(propose(largest).data.length).toBeGreaterThan(1_000);
    expect(() => propose(largest + 1)).toThrow(new KvError('requestTooLarge'));
  });

  test('a proposal is rejected when the apply backlog exceeds 5,000 entries', () => {
    const lag = { now: applyLagMax };
    const { proposals } = setUp({ applyLag: () => lag.now });
    proposals.propose(put(), () => {});
    lag.now = applyLagMax + 1;
    expect(() => proposals.propose(put(), () => {})).toThrow(new KvError('tooManyRequests'));
  });

  test('lease revocations are accepted up to twice the backlog limit', () => {
    const lag = { now: 2 * applyLagMax };
    const { proposals } = setUp({ applyLag: () => lag.now });
    const revoke = (): unknown => proposals.propose(InternalRaftRequest.create({ leaseRevoke: { id: 7n } }), () => {});
    revoke();
    lag.now += 1;
    expect(revoke).toThrow(new KvError('tooManyRequests'));
  });
});

test('a restarted member does not reuse request IDs', () => {
  const first = setUp();
  for (let i = 0; i < 10_000; i++) first.proposals.propose(put(), () => {});
  const clock = new ManualClock();
  clock.advance(10);
  const second = setUp({ clock });
  second.proposals.propose(put(), () => {});
  expect(idOf(second.queued[0]!)).toBeGreaterThan(idOf(first.queued.at(-1)!));
});

test('stop fails all pending proposals and rejects new ones', () => {
  const { proposals } = setUp();
  const responses: unknown[] = [];
  proposals.propose(put(), (outcome) => responses.push(outcome));
  proposals.stop(new KvError('stopped'));
  expect(responses).toEqual([new KvError('stopped')]);
  expect(() => proposals.propose(put(), () => {})).toThrow(new KvError('stopped'));
});

test('completes each proposal once, even if a callback rejects other proposals', () => {
  for (const end of [(all: Proposals) => all.stop(new KvError('stopped')), (all: Proposals) => all.expire()]) {
    const { clock, queued, proposals } = setUp();
    const responses: number[] = [];
    for (let i = 0; i < 20; i++) {
      proposals.propose(put(), () => {
        responses.push(i);
        for (const proposal of queued) proposals.resolve(idOf(proposal), applied);
      });
    }
    clock.advance(7_000);
    end(proposals);
    expect(responses.sort((x, y) => x - y)).toEqual(Array.from({ length: 20 }, (_, i) => i));
    expect(proposals.pendingCount).toBe(0);
  }
});

describe('a leader change', () => {
  /** The headers of queued proposals. */
  function headersOf(queued: readonly Proposal[]) {
    return queued.map(({ data }) => InternalRaftRequest.decode(data).header!);
  }

  test('a leader change retries proposals from the old term, each attempt valid in only one term', () => {
    const { queued, proposals } = setUp({ forwardTerm: 4 });
    const responses: unknown[] = [];
    proposals.propose(put(), (outcome) => responses.push(outcome));
    proposals.propose(put(), (outcome) => responses.push(outcome));
    const before = headersOf(queued);
    expect(before.map(({ leaderTerm }) => leaderTerm)).toEqual([4, 4]);
    for (const proposal of queued.splice(0)) proposal.term = 4;
    proposals.termBegins(4);
    expect(queued).toEqual([]);
    proposals.termBegins(6);
    for (const proposal of queued) proposal.stampTerm(6, true);
    expect(headersOf(queued).map(({ leaderTerm }) => leaderTerm)).toEqual([6, 6]);
    // Late entries from the first attempt are rejected without completing the proposal.
    for (const { id } of before) proposals.resolve(id, new KvError('leaderChanged'));
    expect(responses).toEqual([]);
    for (const { id } of headersOf(queued)) proposals.resolve(id, applied);
    expect(responses).toEqual([applied, applied]);
  });

  test('a leader change does not retry proposals that are still queued or may be in a received snapshot', () => {
    const { queued, proposals } = setUp();
    proposals.propose(put(), () => {});
    proposals.termBegins(6);
    queued[0]!.term = 6;
    proposals.markOutcomesUnknown();
    proposals.termBegins(7);
    expect(queued).toHaveLength(1);
  });

  test("a leader change rejects proposals bound to the old leader's term", () => {
    const { queued, proposals } = setUp();
    const responses: unknown[] = [];
    proposals.propose(put(), (outcome) => responses.push(outcome), 4);
    queued[0]!.term = 4;
    proposals.termBegins(5);
    expect(responses).toEqual([new KvError('leaderChanged')]);
    expect(queued).toHaveLength(1);
  });
});

function encodedFits(proposals: Proposals, valueBytes: number): boolean {
  try {
    proposals.propose(put(valueBytes), () => {});
    return true;
  } catch {
    return false;
  }
}

test('a membership change carries its proposer and completes under its own ID', () => {
  const { clock, queued, proposals } = setUp();
  const responses: unknown[] = [];
  const type = ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE;
  const record = { id: 5n, peerUrls: ['http://m5'], isLearner: true, learnersMax: 2 };
  proposals.proposeChange(type, record, (outcome) => responses.push(outcome));
  proposals.proposeChange(type, record, (outcome) => responses.push(outcome));
  const [first, second] = queued;
  const change = ConfChange.decode(first!.data);
  expect(change).toMatchObject({ type, nodeId: 5n });
  expect(MemberRecord.decode(change.context)).toEqual(MemberRecord.create({ ...record, proposer: 7n }));
  expect(idOf(second!)).not.toBe(idOf(first!));
  proposals.resolve(idOf(first!), new KvError('peerUrlExist'));
  clock.advance(7_000);
  proposals.expire();
  expect(responses).toEqual([new KvError('peerUrlExist'), new KvError('timeout')]);
  proposals.stop(new KvError('stopped'));
  expect(() => proposals.proposeChange(type, record, () => {})).toThrow(new KvError('stopped'));
});

test('limits a response to 2 GiB without a memory limit', () => {
  const { queued, proposals } = setUp();
  proposals.propose(put(), () => {});
  expect(proposals.responseBytesMax(idOf(queued[0]!), undefined)).toBe(2 ** 31 - 1);
});
