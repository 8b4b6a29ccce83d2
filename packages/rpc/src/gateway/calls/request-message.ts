/**
 * Makes the request's message of its JSON body, with a limit on the size; how fields are read:
 * `proto/src/json/message-reader.ts`. It goes through the codec, so that a service sees the same as
 * over gRPC: bytes in one buffer of their own, the same limits.
 */
import { Status, ValueSplitter } from '@quorate/proto';
import { StatusError, tooLargeText } from '../../error-status.ts';
import type { HttpRequest } from '../../http.ts';
import type { ServiceMethod } from '../../service.ts';
import type { CallContext } from './http-call.ts';

/**
 * How much larger than its message a request may be: base64 makes four bytes of three, and some
 * libraries write a slash as two characters.
 */
const jsonFactor = 2;

/** Bytes of JSON that a request may have. */
export function jsonBytesMax({ receiveBytesMax }: CallContext): number {
  return jsonFactor * receiveBytesMax;
}

/** Throws JsonError, and StatusError for a message that is too large. */
export function requestMessage({ request: codec }: ServiceMethod, text: string, context: CallContext): never {
  const bytes = codec.encode(context.reader.read(codec, text));
  if (bytes.length > context.receiveBytesMax) throw tooLarge(bytes.length, context);
  return codec.decode(bytes) as never;
}

/** The whole body of a request. Rejects with StatusError, or when the client goes away. */
export async function bodyText(request: HttpRequest, context: CallContext): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes <= jsonBytesMax(context)) chunks.push(chunk);
    else chunks.length = 0;
  }
  if (bytes > jsonBytesMax(context)) throw tooLarge(bytes, context);
  return Buffer.concat(chunks).toString();
}

/**
 * The first JSON value of a body that goes on for as long as its connection; what follows is
 * dropped. Rejects with StatusError.
 */
export function firstValue(request: HttpRequest, context: CallContext): Promise<string> {
  return new Promise((resolve, reject) => {
    const end = (settle: () => void): void => {
      request.off('data', read);
      request.resume();
      settle();
    };
    const splitter = new ValueSplitter((text) => end(() => resolve(text)));
    const read = (chunk: Buffer): void => {
      splitter.push(chunk);
      const { heldBytes } = splitter;
      if (heldBytes > jsonBytesMax(context)) end(() => reject(tooLarge(heldBytes, context)));
    };
    request.on('data', read);
    request.once('end', () => {
      splitter.end();
      resolve('');
    });
  });
}

export function tooLarge(bytes: number, { receiveBytesMax }: CallContext): StatusError {
  return new StatusError(Status.RESOURCE_EXHAUSTED, tooLargeText(bytes, receiveBytesMax));
}
