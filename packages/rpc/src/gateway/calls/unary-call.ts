/** A unary gateway call. */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { messagePieces, Status } from '@quorate/proto';
import type { RpcStatus } from '../../error-status.ts';
import type { Reply } from '../../service.ts';
import { HttpCall } from './http-call.ts';
import { errorBody, httpStatusOf } from './http-status.ts';

export class UnaryCall extends HttpCall implements Reply<unknown> {
  ok(response: unknown): void {
    this.encoded(this.method.response.encode(response));
  }

  encoded(bytes: Buffer): void {
    if (!this.respond()) return;
    this.reserved?.sent(bytes.length);
    const pieces = messagePieces(this.method.response, bytes);
    const first = pieces.next().value ?? '';
    const second = pieces.next();
    this.response.setHeader('Content-Type', 'application/json');
    if (second.done === true) {
      this.#end(first);
      return;
    }
    // Stream with backpressure. A client that disconnects midway is not an error.
    const all = function* (): Generator<string, void, undefined> {
      yield first + second.value;
      yield* pieces;
    };
    pipeline(Readable.from(all()), this.response).catch(() => {});
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  protected override sendError(status: RpcStatus): void {
    this.response.statusCode = httpStatusOf(status.code);
    this.response.setHeader('Content-Type', 'application/json');
    if (status.code === Status.UNAUTHENTICATED) this.response.setHeader('WWW-Authenticate', status.message);
    this.#end(errorBody(status));
  }

  #end(text: string): void {
    this.response.setHeader('Content-Length', Buffer.byteLength(text));
    this.response.end(text);
  }
}
