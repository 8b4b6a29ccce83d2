import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Batch, FrameKind, FrameReader, FrameWriter } from './frames.ts';

const anyFrame = fc.record({
  id: fc.nat(2 ** 30),
  sizeBytes: fc.oneof(fc.nat(100), fc.integer({ min: 65_480, max: 65_540 }), fc.nat(70_000)),
  amount: fc.double(),
  path: fc.nat(0xffff),
  flags: fc.nat(3),
  value: fc.option(fc.string()),
  endsTurn: fc.boolean(),
});

test('frames of any size arrive whole and in order, with their values', () => {
  fc.assert(
    fc.property(fc.array(anyFrame, { maxLength: 12 }), (frames) => {
      const batches: Batch[] = [];
      const post = (batch: Batch): number => batches.push(structuredClone(batch, { transfer: [batch[0].buffer] }));
      const writer = new FrameWriter({ post }, () => {});
      const sent = frames.map(({ id, sizeBytes, amount, path, flags, value, endsTurn }) => {
        const payload = Buffer.alloc(sizeBytes, id);
        if (value === null) writer.write(FrameKind.unary, id, payload, amount, path, flags);
        else writer.writeValue(FrameKind.failure, id, value);
        if (endsTurn) writer.flush();
        return value === null ? [id, payload.toString('latin1'), amount, path, flags] : [id, value];
      });
      writer.flush();

      const received: unknown[] = [];
      for (const batch of batches) {
        for (const frame = new FrameReader(batch); frame.next(); ) {
          const { id, kind, payload, amount, path, flags, value } = frame;
          received.push(kind === FrameKind.unary ? [id, payload.toString('latin1'), amount, path, flags] : [id, value]);
        }
      }
      expect(received).toEqual(sent);
    }),
  );
});
