import { Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { Scheduler } from '../scheduler.ts';
import { HostClock } from './host-clock.ts';
import { SimProcess } from './process.ts';
import { RaftMonitor } from './raft-monitor.ts';
import type { SimCluster } from './sim-cluster.ts';

type Listener = (message: Message, url: string) => void;

const { MSG_HEARTBEAT, MSG_HEARTBEAT_RESP, MSG_HISTORY_REQ, MSG_PRE_VOTE, MSG_PRE_VOTE_RESP } = MessageType;

const logHistory = { runs: [{ index: 1, term: 2, runId: 7 }], lastIndex: 5, commitIndex: 5 };
const forkedHistory = { ...logHistory, runs: [{ index: 1, term: 2, runId: 8 }] };

/** Monitors member 1 of three, whose log ends at index 5 of term 2. */
function monitored(leader: bigint) {
  const scheduler = new Scheduler();
  const raftStatus = { id: 1n, term: 2, lastIndex: 5, leader, confState: { voters: [1n, 2n, 3n] } };
  const running = { identity: { memberId: 1n }, raftStatus, logHistory, state: { members: new Set([1n, 2n, 3n]) } };
  const host = {
    name: 'm1',
    url: 'm1',
    running,
    serving: running,
    config: { heartbeatMs: 100, electionMs: 1_000 },
    clock: new HostClock(scheduler),
    process: new SimProcess(scheduler),
  };
  const listeners: Listener[] = [];
  const network = { onSent: (fn: Listener) => listeners.push(fn), onDelivered: (fn: Listener) => listeners.push(fn) };
  return {
    monitor: new RaftMonitor({ scheduler, network, members: [host] } as unknown as SimCluster),
    run: (durationMs: number) => scheduler.run(scheduler.nowMs + durationMs),
    send: (fields: Partial<Message>) => listeners[0]!(Message.create({ from: 1n, to: 2n, term: 2, ...fields }), 'm1'),
    deliver: (fields: Partial<Message>) =>
      listeners[1]!(Message.create({ from: 2n, to: 1n, term: 2, ...fields }), 'm1'),
  };
}

test.each([
  { name: 'responds', type: MSG_HEARTBEAT_RESP },
  { name: 'requests the history', type: MSG_HISTORY_REQ },
])('names a member that ignores heartbeats, until it $name', async ({ type }) => {
  const { monitor, run, send, deliver } = monitored(2n);
  deliver({ type: MSG_HEARTBEAT });
  await run(100);
  deliver({ type: MSG_HEARTBEAT });
  expect(monitor.missingResponse).toBe('m1 to respond to a heartbeat');
  send({ type });
  expect(monitor.missingResponse).toBeUndefined();
});

test('lets a member ignore a leader only if their histories conflict', async () => {
  const { monitor, run, deliver } = monitored(2n);
  const missing = [];
  for (const history of [forkedHistory, forkedHistory, logHistory, logHistory]) {
    deliver({ type: MSG_HEARTBEAT, history });
    await run(100);
    missing.push(monitor.missingResponse);
  }
  expect(missing).toEqual([undefined, undefined, undefined, 'm1 to respond to a heartbeat']);
});

test('reports a rejected pre-vote only if the candidate has a current log without a conflict', async () => {
  const { run, send, deliver } = monitored(0n);
  const reject = (index: number, history = logHistory): Promise<void> => {
    deliver({ type: MSG_PRE_VOTE, term: 3, logTerm: 2, index, history });
    send({ type: MSG_PRE_VOTE_RESP, reject: true });
    return run(1);
  };
  await reject(4);
  await reject(5, forkedHistory);
  await expect(reject(5)).rejects.toThrow('m1 rejected a pre-vote in term 2 from a candidate with a current log');
});

test('reports a leader that stays for more than two election timeouts without a quorum', async () => {
  const { run, send } = monitored(1n);
  send({ type: MSG_HEARTBEAT });
  await run(2_000);
  await expect(run(1_000)).rejects.toThrow('m1 still leads term 2, although it has lost contact with its quorum');
});
