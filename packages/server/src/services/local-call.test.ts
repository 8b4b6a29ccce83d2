import { KvError, kvService, PutResponse } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { LocalUnary, OpenCalls } from './local-call.ts';

test('removes completed calls in any order and aborts each remaining call once', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.nat({ max: 19 }), { maxLength: 30 }), async (responded) => {
      const calls = new OpenCalls();
      const open = Array.from({ length: 20 }, () => new LocalUnary(calls, kvService.methods.put, undefined));
      for (const at of new Set(responded)) open[at]!.ok(PutResponse.create());
      const late = new LocalUnary(calls, kvService.methods.put, undefined);
      const gone = new Error('gone');
      calls.abort(gone);
      const outcomes = await Promise.allSettled([...open, late].map((call) => call.promise));
      expect(outcomes.map((outcome) => (outcome.status === 'rejected' ? outcome.reason : 'responded'))).toEqual([
        ...open.map((_, at) => (responded.includes(at) ? 'responded' : gone)),
        gone,
      ]);
      expect([...open, late].map((call) => call.cancelled)).toEqual([
        ...open.map((_, at) => !responded.includes(at)),
        true,
      ]);
      // No open calls are left to abort.
      calls.abort(new Error('again'));
    }),
  );
});

test("includes the awaiting caller in an error's stack trace", async () => {
  const call = new LocalUnary(new OpenCalls(), kvService.methods.put, undefined);
  async function saveOrder(): Promise<void> {
    await call.promise;
  }
  setImmediate(() => call.fail(new KvError('emptyKey')));
  await expect(saveOrder()).rejects.toMatchObject({
    code: 'emptyKey',
    stack: expect.stringMatching(/\bsaveOrder .*local-call\.test\.ts/),
  });
});
