/** Transfers a snapshot on request, to a member that is rebuilding its corrupt store. */
import { type Hello, InfoRequest, SnapshotChunk, Status, services } from '@quorate/proto';
import { type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import { IncomingChunks } from './incoming-chunks.ts';
import type { SnapshotStream } from './peer-transport.ts';
import { connectPeer, type PeerDependencies } from './peer-wire.ts';

/**
 * Requests a snapshot. Rejects if the peer fails before the snapshot begins; after that, iterating
 * the chunks throws.
 */
export async function fetchState(url: string, hello: Hello, parts: PeerDependencies): Promise<SnapshotStream> {
  const connection = connectPeer(url, parts, hello.to);
  const received: IncomingChunks = new IncomingChunks(() => call);
  const call = connection.open(services.peer.methods.state.path, {
    onMessage: (bytes) => received.take(SnapshotChunk.decode(bytes)),
    onEnd: ({ code, message }) => {
      if (code === Status.OK) received.end();
      else received.fail(new StatusError(code, message));
    },
  });
  call.send(InfoRequest.encode(InfoRequest.create({ hello })));
  call.end();
  try {
    const first = await received.next();
    if (first?.message === undefined) throw new Error('the snapshot stream has no Raft message');
    return { message: first.message, chunks: dataOf(received, () => connection.close()) };
  } catch (error) {
    connection.close();
    throw error;
  }
}

/**
 * Streams the snapshot with backpressure. Never rejects: on failure, it fails the stream with the
 * error from `asError`.
 */
export async function sendState(
  call: ServerCall,
  stream: ServerStream<SnapshotChunk>,
  state: Promise<SnapshotStream>,
  asError: (error: unknown) => StatusError,
): Promise<void> {
  let writable: (() => void) | undefined;
  const wake = (): void => writable?.();
  stream.onDrain(wake);
  call.onCancel(wake);
  try {
    const { message, chunks } = await state;
    stream.send(SnapshotChunk.create({ message }));
    for await (const data of chunks) {
      if (call.cancelled) return;
      if (stream.send(SnapshotChunk.create({ data })) || call.cancelled) continue;
      await new Promise<void>((resolve) => {
        writable = resolve;
      });
    }
    stream.end();
  } catch (error) {
    stream.fail(asError(error));
  }
}

async function* dataOf(received: IncomingChunks, end: () => void): AsyncGenerator<Buffer> {
  try {
    yield* received.data();
  } finally {
    end();
  }
}
