import type { Socket } from 'node:net';
import { PassThrough, Writable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { TLSSocket } from 'node:tls';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ChunkPool, Output } from './output.ts';

test.each([
  ['frees a buffer only after its write has completed', undefined, 0],
  ['keeps a buffer whose write has failed', new Error('connection reset'), 100_000],
])('%s', async (_name, error, remainingBytes) => {
  const pending: ((error?: Error) => void)[] = [];
  const socket = new Writable({ write: (_bytes, _encoding, done) => void pending.push(done) }).on('error', () => {});
  const output = new Output(new ChunkPool());
  const bytes = Buffer.alloc(100_000);
  output.append(bytes);
  output.discardAfterWrite(bytes.buffer);
  output.flush(socket as Socket);
  await setImmediate();
  expect(bytes.length).toBe(100_000);
  pending[0]!(error);
  await setImmediate();
  expect(bytes.length).toBe(remainingBytes);
});

test('writes data in order and never reuses memory that is still in use', () => {
  const part = fc.oneof(fc.integer({ min: 0, max: 200 }), fc.integer({ min: 3_000, max: 40_000 }));
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.record({ op: fc.constantFrom('append' as const, 'reserve' as const), size: part }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant('flush' as const), size: fc.constant(0) }) },
  );
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), fc.boolean(), (steps, slow) => {
      const pool = new ChunkPool();
      const outputs = [new Output(pool), new Output(pool)];
      const sockets = outputs.map(() => new FakeSocket(slow));
      const expected: Buffer[][] = [[], []];
      steps.forEach(({ op, size }, i) => {
        const which = i % 2;
        const output = outputs[which]!;
        const bytes = Buffer.alloc(size, i + 1);
        if (op === 'flush') {
          output.flush(sockets[which] as unknown as Socket);
          return;
        }
        expected[which]!.push(bytes);
        if (op === 'append') {
          output.append(bytes);
        } else {
          for (let at = 0; at < size; at += 1_000) {
            const count = Math.min(1_000, size - at);
            const to = output.reserve(count);
            output.chunk.fill(i + 1, to, to + count);
          }
        }
      });
      outputs.forEach((output, i) => {
        output.flush(sockets[i] as unknown as Socket);
        expect(output.sizeBytes).toBe(0);
        expect(sockets[i]!.taken().equals(Buffer.concat(expected[i]!))).toBe(true);
      });
    }),
  );
});

/** A fake socket that either consumes writes immediately or retains their buffers. */
class FakeSocket {
  writableLength = 0;
  readonly #slow: boolean;
  readonly #parts: Buffer[] = [];

  constructor(slow: boolean) {
    this.#slow = slow;
  }

  write(bytes: Buffer): boolean {
    this.#parts.push(this.#slow ? bytes : Buffer.from(bytes));
    if (this.#slow) this.writableLength += bytes.length;
    return true;
  }

  cork(): void {}
  uncork(): void {}

  taken(): Buffer {
    return Buffer.concat(this.#parts);
  }
}

test('does not write when the output is empty', () => {
  const socket = new PassThrough();
  let writes = 0;
  socket.on('data', () => writes++);
  const output = new Output(new ChunkPool());
  output.flush(socket as unknown as Socket);
  output.append(Buffer.alloc(10));
  output.clear();
  output.flush(socket as unknown as Socket);
  expect(writes).toBe(0);
});

test('with TLS, reuses a chunk once its write completes', () => {
  const taken: (() => void)[] = [];
  const write = (_bytes: Buffer, onTaken?: () => void): void => {
    if (onTaken !== undefined) taken.push(onTaken);
  };
  const nothing = (): void => {};
  const socket = Object.create(TLSSocket.prototype, {
    encrypted: { value: true },
    write: { value: write },
    cork: { value: nothing },
    uncork: { value: nothing },
    writableLength: { value: 0 },
  }) as Socket;
  const output = new Output(new ChunkPool());
  const chunkOf = (...sizes: number[]): Buffer => {
    for (const size of sizes) output.append(Buffer.alloc(size));
    const { chunk } = output;
    output.flush(socket);
    return chunk;
  };
  const first = chunkOf(10);
  const second = chunkOf(10, 5_000, 10);
  expect(second).not.toBe(first);
  expect(taken.length).toBe(2);
  taken[0]!();
  expect(chunkOf(10)).toBe(first);
  taken[1]!();
  expect(chunkOf(10)).toBe(second);
});
