import { ManualClock } from '@quorate/base/testing';
import { expect, test, vi } from 'vitest';
import { type Fragment, Reassembler } from './fragments.ts';

function setUp() {
  const clock = new ManualClock(0);
  const onMissed = vi.fn();
  return { clock, onMissed, reassembler: new Reassembler(clock, onMissed) };
}

/** Returns one character of the text as a fragment. */
function fragment(text: string, offset: number, messageId = 1): Fragment {
  return { messageId, messageBytes: text.length, offset, bytes: Buffer.from(text[offset]!) };
}

test('reassembles the messages of interleaved senders', () => {
  const { clock, reassembler } = setUp();
  const results = [0, 1].flatMap((i) => ['ab', 'cd'].map((text) => reassembler.add(text, fragment(text, i))));
  expect(results).toEqual([undefined, undefined, Buffer.from('ab'), Buffer.from('cd')]);
  expect(clock.timerCount).toBe(0);
});

test.each([
  ['its start', [fragment('abc', 1), fragment('abc', 2)]],
  ['its middle', [fragment('abc', 0), fragment('abc', 2)]],
  ['its start, after an incomplete message', [fragment('abc', 0), fragment('xyz', 1, 2), fragment('xyz', 2, 2)]],
])('reports a message that lacks %s', (_, fragments) => {
  const { onMissed, reassembler } = setUp();
  expect(fragments.flatMap((one) => reassembler.add('a', one) ?? [])).toEqual([]);
  expect(onMissed).toHaveBeenCalledOnce();
});

test('ignores an abandoned message, also when one of its fragments arrives late', () => {
  const { onMissed, reassembler } = setUp();
  const fragments = [fragment('abc', 0), fragment('xy', 0, 2), fragment('abc', 1), fragment('xy', 1, 2)];
  expect(fragments.flatMap((one) => reassembler.add('a', one) ?? [])).toEqual([Buffer.from('xy')]);
  expect(onMissed).not.toHaveBeenCalled();
});

test('holds at most 512 MiB, and frees the fragments of dead senders after a minute', async () => {
  const { clock, onMissed, reassembler } = setUp();
  const bytes = Buffer.allocUnsafe(32 * 1024 * 1024);
  const send = (): unknown => [0, 1].map((i) => reassembler.add('live', fragment('ab', i))).at(-1);
  for (let i = 0; i < 20; i++)
    reassembler.add(`dead ${i}`, { messageId: 1, messageBytes: 2 * bytes.length, offset: 0, bytes });
  expect([clock.timerCount, send(), onMissed.mock.calls.length]).toEqual([16, undefined, 1]);
  await clock.run(60_000);
  expect([clock.timerCount, send(), onMissed.mock.calls.length]).toEqual([0, Buffer.from('ab'), 1]);
});
