import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { PeerOutage } from './peer-outage.ts';

const address = 'http://10.0.0.2:2380';

function setUp() {
  const clock = new ManualClock();
  const said: string[] = [];
  const say = (level: string) => (message: string, fields?: object) =>
    void said.push(`${level} ${message} ${JSON.stringify(fields)}`);
  const outage = new PeerOutage({ peer: 2n, clock, logger: { ...silentLogger, info: say('info'), warn: say('warn') } });
  const failFor = (durationMs: number): void => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 500) {
      outage.failed(address, 'ECONNREFUSED');
      clock.advance(500);
    }
  };
  return { clock, said, outage, failFor };
}

test('logs a lasting outage with address and reason at a limited rate, and logs the recovery', () => {
  const { said, outage, failFor } = setUp();
  failFor(300_000);
  expect(said).toHaveLength(4);
  expect(said[0]).toBe(
    'warn cannot reach a peer {"peer":"2","address":"http://10.0.0.2:2380","reason":"ECONNREFUSED","forMs":2000}',
  );
  outage.over(address);
  expect(said.at(-1)).toBe('info reconnected to a peer {"peer":"2","address":"http://10.0.0.2:2380","afterMs":300000}');
  failFor(3_000);
  expect(said).toHaveLength(6);
});

test("includes the peer's name once it is known", () => {
  const fields: unknown[] = [];
  let name: string | undefined;
  const logger = { ...silentLogger, warn: (_message: string, fact?: object) => void fields.push(fact) };
  const outage = new PeerOutage({ peer: 2n, name: () => name, clock: new ManualClock(), logger });
  outage.lost(address, 'ECONNRESET');
  name = 'b';
  outage.lost(address, 'ECONNRESET');
  expect(fields).toEqual([
    { peer: '2', address, reason: 'ECONNRESET' },
    { name: 'b', peer: '2', address, reason: 'ECONNRESET' },
  ]);
});

test('logs nothing for a peer that starts slightly later', () => {
  const { said, outage, failFor } = setUp();
  failFor(1_500);
  outage.over(address);
  expect(said).toEqual([]);
});

test.each([
  ['getaddrinfo EAI_AGAIN m2.test', 'the name m2.test cannot be resolved (EAI_AGAIN)'],
  [
    'lookup m2.test: the name server does not answer',
    'the name m2.test cannot be resolved: the name server does not answer',
  ],
])('distinguishes a DNS failure from a peer failure: %s', (error, why) => {
  const { outage } = setUp();
  outage.failed(address, error);
  expect(outage.why).toBe(`${address}: ${why}`);
});
