/**
 * Test support: a raw HTTP/2 server that can send arbitrary frames and records all frames it
 * receives.
 */
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import type { CallEnd, CallListener, ConnectOptions, RpcCall, RpcConnection } from '../../client-api.ts';
import type { RpcStatus } from '../../error-status.ts';
import { ManualClock, MemoryLogger } from '../../testing/served.ts';
import { connectH2 } from '../client/client-connection.ts';
import { Flag, FrameType, frameHeaderBytes, readUint32 } from '../frames.ts';
import type { FieldText } from '../hpack-encoder.ts';
import { headersFrame, preface, type RawFrame, settingsFrame } from './raw-client.ts';

/** The response headers of a gRPC call. */
export const headFields: readonly FieldText[] = [
  [':status', '200'],
  ['content-type', 'application/grpc'],
];
/** Trailers with status OK. */
export const okTrailers: readonly FieldText[] = [['grpc-status', '0']];
export const lastFlags: number = Flag.endHeaders | Flag.endStream;

/** Records the messages and the status of a call. */
export class RecordingListener implements CallListener {
  readonly messages: string[] = [];
  drains = 0;
  readonly ended: Promise<RpcStatus>;
  status: RpcStatus | undefined = undefined;
  end: CallEnd | undefined = undefined;
  #end!: (status: RpcStatus) => void;

  constructor() {
    this.ended = new Promise((resolve) => {
      this.#end = resolve;
    });
  }

  onMessage(message: Buffer): void {
    this.messages.push(message.toString('latin1'));
  }

  onDrain(): void {
    this.drains++;
  }

  onEnd(status: RpcStatus, end: CallEnd): void {
    if (this.status !== undefined) throw new Error('a call ended twice');
    this.status = status;
    this.end = end;
    this.#end(status);
  }
}

export class RawServer {
  /** All frames received after the client preface. */
  readonly frames: RawFrame[] = [];
  readonly logger: MemoryLogger = new MemoryLogger();
  isClosed = false;
  connection!: RpcConnection;
  #server!: Server;
  #socket: Socket | undefined;
  #pending: Buffer = Buffer.alloc(0);
  #prefaceReceived = false;
  #waiters: (() => void)[] = [];

  /**
   * Starts a server and connects a client with a manual clock. The server sends nothing
   * automatically.
   */
  static async open(options: Partial<ConnectOptions> = {}): Promise<RawServer> {
    const made = new RawServer();
    made.#server = createServer((socket) => made.#accept(socket));
    await new Promise<void>((resolve) => made.#server.listen(0, '127.0.0.1', resolve));
    made.connection = connectH2({
      host: '127.0.0.1',
      port: (made.#server.address() as AddressInfo).port,
      clock: new ManualClock(),
      logger: made.logger,
      receiveBytesMax: 1 << 20,
      keepalive: { intervalMs: 60_000, timeoutMs: 60_000 },
      connectTimeoutMs: 60_000,
      ...options,
    });
    await made.#until(() => made.#socket !== undefined);
    return made;
  }

  /** Like `open`, but also sends the server preface and opens one call. */
  static async calling(
    options: Partial<ConnectOptions> = {},
  ): Promise<{ server: RawServer; recorded: RecordingListener; call: RpcCall }> {
    const server = await RawServer.open(options);
    const recorded = new RecordingListener();
    const call = server.connection.open('/a/b', recorded);
    server.send(settingsFrame());
    await server.next(({ type, streamId }) => type === FrameType.headers && streamId === 1);
    return { server, recorded, call };
  }

  send(...frames: readonly Buffer[]): void {
    this.#socket!.write(Buffer.concat(frames));
  }

  /**
   * Returns the first matching frame, waiting if necessary. Rejects if the connection closes first.
   */
  async next(isWanted: (frame: RawFrame) => boolean): Promise<RawFrame> {
    await this.#until(() => this.frames.some(isWanted) || this.isClosed);
    const found = this.frames.find(isWanted);
    if (found === undefined) throw new Error('connection closed');
    return found;
  }

  /**
   * Waits for the connection to close and returns the error code of the client's GOAWAY, if any.
   */
  async goAwayCode(): Promise<number | undefined> {
    await this.#until(() => this.isClosed);
    const goAway = this.frames.findLast((frame) => frame.type === FrameType.goAway);
    return goAway === undefined ? undefined : readUint32(goAway.payload, 4);
  }

  /** Waits for RST_STREAM on a stream and returns its error code. */
  async resetCode(streamId: number): Promise<number> {
    const reset = await this.next((frame) => frame.type === FrameType.rstStream && frame.streamId === streamId);
    return readUint32(reset.payload, 0);
  }

  /** Returns the number of DATA bytes received on a stream. */
  dataBytes(streamId: number): number {
    const data = this.frames.filter((frame) => frame.type === FrameType.data && frame.streamId === streamId);
    return data.reduce((sum, { payload }) => sum + payload.length, 0);
  }

  /** Waits until the client has processed all frames sent so far. */
  async settle(): Promise<void> {
    const acks = (): number =>
      this.frames.filter(({ type, flags }) => type === FrameType.settings && (flags & Flag.ack) !== 0).length;
    const before = acks();
    this.send(settingsFrame());
    await this.#until(() => acks() > before || this.isClosed);
  }

  /** Makes another call on the connection and throws unless it succeeds. */
  async mustWork(): Promise<void> {
    const recorded = new RecordingListener();
    const before = this.frames.length;
    this.connection.open('/still/there', recorded).end();
    const isNew = (frame: RawFrame): boolean =>
      frame.type === FrameType.headers && this.frames.indexOf(frame) >= before;
    const last = await this.next(isNew);
    this.send(headersFrame(last.streamId, [...headFields, ...okTrailers], lastFlags));
    const { code } = await recorded.ended;
    if (code !== 0) throw new Error(`the connection is no longer usable: ${code}`);
  }

  /** Closes the connection after flushing pending writes. */
  hangUpSoon(): void {
    this.#socket?.end();
  }

  /** Aborts the connection. */
  hangUp(): void {
    this.#socket?.destroy();
  }

  async close(): Promise<void> {
    this.connection.close();
    this.#socket?.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(socket: Socket): void {
    this.#socket = socket;
    socket.on('error', () => {
      // Client errors are observed as frames or as the connection closing.
    });
    socket.on('data', (chunk) => this.#onData(chunk));
    socket.on('close', () => {
      this.isClosed = true;
      this.#wake();
    });
    this.#wake();
  }

  #onData(chunk: Buffer): void {
    let bytes = Buffer.concat([this.#pending, chunk]);
    if (!this.#prefaceReceived && bytes.length >= preface.length) {
      if (!bytes.subarray(0, preface.length).equals(preface)) throw new Error('not the preface');
      this.#prefaceReceived = true;
      bytes = bytes.subarray(preface.length);
    }
    while (this.#prefaceReceived && bytes.length >= frameHeaderBytes) {
      const end = frameHeaderBytes + bytes.readUIntBE(0, 3);
      if (bytes.length < end) break;
      const payload = bytes.subarray(frameHeaderBytes, end);
      this.frames.push({ type: bytes[3]!, flags: bytes[4]!, streamId: readUint32(bytes, 5), payload });
      bytes = bytes.subarray(end);
    }
    this.#pending = bytes;
    this.#wake();
  }

  async #until(isTrue: () => boolean): Promise<void> {
    while (!isTrue()) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  #wake(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) waiter();
  }
}
