/**
 * A minimal HTTP/2 client for gRPC calls. Requests use prebuilt headers, and responses are
 * recognized by frame type alone. This keeps the load generator cheaper than the servers that it
 * measures, and the same client is used for all of them.
 *
 * A response with a DATA frame is a success. One without is a failure, because gRPC sends errors as
 * trailers-only responses.
 */
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectSecurely } from 'node:tls';
import { CallTable, type OnResponse } from './call-table.ts';
import { type FrameListener, FrameReader } from './frame-reader.ts';
import { Flag, FrameType, frame, frameHeaderBytes, framePayloadMax, windowMax, writeFrameHeader } from './h2-frames.ts';
import { countMessages, prefixBytes } from './messages.ts';

/** The connection's receive window is replenished after this many bytes. */
const windowRefill = 1 << 28;
/** Size of the write buffer that batches requests. It is reused once the kernel has accepted it. */
const chunkBytes = 1 << 16;
/** Size of the reused read buffer. */
const readBytes = 1 << 18;
const nothing: Buffer = Buffer.alloc(0);

/** A call with streamed or large responses. */
interface LongCall {
  /** Receives response bytes [start, end). They are valid only during this call. */
  onBytes(bytes: Buffer, start: number, end: number): void;
  onEnd(): void;
}

/** Paths of a private key and its self-signed certificate, which also serves as the CA. */
export interface Certificate {
  readonly certFile: string;
  readonly keyFile: string;
}

/** The credentials with which a caller authenticates. */
export interface Credentials {
  /** Auth token sent with every call. */
  readonly token?: string | undefined;
  /** Enables TLS. The client and the server share this certificate. */
  readonly certificate?: Certificate | undefined;
}

export class H2Connection {
  readonly #socket: Socket;
  readonly #frames = new FrameReader(this.#listener());
  readonly #headers = new Map<string, Buffer>();
  readonly #authority: string;
  readonly #credentials: Credentials;
  readonly #calls = new CallTable();
  readonly #longCalls = new Map<number, LongCall>();
  #nextStream = 1;
  #chunk: Buffer = Buffer.allocUnsafeSlow(chunkBytes);
  #filled = 0;
  #reading = false;
  #flushScheduled = false;
  #sendWindow = 65_535;
  /** Messages blocked by flow control, each with the number of window bytes that it needs. */
  #blocked: { readonly send: () => void; readonly cost: number }[] = [];
  #received = 0;

  private constructor(endpoint: string, credentials: Credentials) {
    const [host, port] = endpoint.split(':') as [string, string];
    const { certificate } = credentials;
    const buffer = Buffer.allocUnsafeSlow(readBytes);
    const onread = { buffer, callback: (count: number): boolean => this.#onBytes(buffer.subarray(0, count)) };
    const target = { host, port: Number(port), onread };
    this.#socket =
      certificate === undefined ? connect(target) : connectSecurely({ ...target, ...secureOptions(certificate) });
    this.#authority = endpoint;
    this.#credentials = credentials;
    this.#socket.setNoDelay(true);
    this.#write(Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1'));
    this.#write(frame(FrameType.settings, 0, 0, Buffer.from([0, 2, 0, 0, 0, 0, 0, 4, 0x7f, 0xff, 0xff, 0xff])));
    this.#topUp(windowMax - 65_535);
  }

  static open(endpoint: string, credentials: Credentials = {}): Promise<H2Connection> {
    return new Promise((resolve, reject) => {
      const connection = new H2Connection(endpoint, credentials);
      connection.#socket.once(credentials.certificate === undefined ? 'connect' : 'secureConnect', () =>
        resolve(connection),
      );
      connection.#socket.once('error', reject);
    });
  }

  /**
   * Sends a unary request. It must be under 64 KiB to fit any server's stream window. Calls made in
   * the same tick share one socket write.
   */
  call(path: string, message: Buffer, onResponse: OnResponse): void {
    const cost = prefixBytes + message.length;
    const headers = this.#headersOf(path);
    // Bypass #whenWindowAllows, which would allocate a closure per request although few have to
    // wait.
    if (this.#consumeWindow(cost)) this.#send(headers, message, onResponse);
    else this.#blocked.push({ send: () => this.#send(headers, message, onResponse), cost });
  }

  /**
   * Sends a request and resolves with its response message, or with undefined if the call fails.
   */
  async request(path: string, message: Buffer): Promise<Buffer | undefined> {
    const pieces: Buffer[] = [];
    const bytes = await this.drain(path, message, (piece) => pieces.push(Buffer.from(piece)));
    return bytes === 0 ? undefined : Buffer.concat(pieces).subarray(prefixBytes);
  }

  /**
   * Sends a request and reads the response stream to its end. Resolves with the number of bytes
   * received, which is 0 if the call failed. The buffer passed to `onPiece` is reused.
   */
  drain(path: string, message: Buffer, onPiece?: (piece: Buffer) => void): Promise<number> {
    return new Promise((resolve) => {
      let count = 0;
      const onBytes = (bytes: Buffer, start: number, end: number): void => {
        count += end - start;
        onPiece?.(bytes.subarray(start, end));
      };
      this.#whenWindowAllows(prefixBytes + message.length, () => {
        this.#longCalls.set(this.#nextStream, { onBytes, onEnd: () => resolve(count) });
        this.#send(this.#headersOf(path), message, () => {});
      });
    });
  }

  /**
   * Opens a bidirectional stream and returns a function that sends a message on it. `onResponse` is
   * called for each message received.
   */
  open(path: string, onResponse: () => void): (message: Buffer) => void {
    const stream = this.#nextStream;
    this.#nextStream += 2;
    this.#longCalls.set(stream, { onBytes: countMessages(onResponse), onEnd: () => {} });
    this.#write(frame(FrameType.headers, Flag.endHeaders, stream, this.#headersOf(path)));
    return (message) => {
      this.#whenWindowAllows(prefixBytes + message.length, () => this.#writeMessage(stream, message, 0));
    };
  }

  close(): void {
    this.#socket.destroy();
  }

  /**
   * Sends now, or queues the send until the flow-control window allows it. Stream ids are assigned
   * at send time, so they stay in order.
   */
  #whenWindowAllows(cost: number, send: () => void): void {
    if (this.#consumeWindow(cost)) send();
    else this.#blocked.push({ send, cost });
  }

  #consumeWindow(cost: number): boolean {
    if (this.#blocked.length > 0 || this.#sendWindow < cost) return false;
    this.#sendWindow -= cost;
    return true;
  }

  #send(headers: Buffer, message: Buffer, onResponse: OnResponse): void {
    const stream = this.#nextStream;
    this.#nextStream += 2;
    this.#calls.add(stream, onResponse);
    const at = this.#reserve(frameHeaderBytes + headers.length);
    writeFrameHeader(this.#chunk, at, {
      length: headers.length,
      type: FrameType.headers,
      flags: Flag.endHeaders,
      stream,
    });
    this.#chunk.set(headers, at + frameHeaderBytes);
    this.#writeMessage(stream, message, Flag.endStream);
  }

  /** Writes one message as DATA frames and sets `lastFlags` on the last one. */
  #writeMessage(stream: number, message: Buffer, lastFlags: number): void {
    const length = prefixBytes + message.length;
    for (let from = 0; from < length; from += framePayloadMax) {
      const share = Math.min(framePayloadMax, length - from);
      const flags = from + share === length ? lastFlags : 0;
      let at = this.#reserve(frameHeaderBytes + share);
      writeFrameHeader(this.#chunk, at, { length: share, type: FrameType.data, flags, stream });
      at += frameHeaderBytes;
      if (from === 0) {
        this.#chunk[at] = 0;
        this.#chunk.writeUInt32BE(message.length, at + 1);
        at += prefixBytes;
      }
      const end = from + share - prefixBytes;
      this.#chunk.set(share === length ? message : message.subarray(Math.max(0, from - prefixBytes), end), at);
    }
  }

  #write(bytes: Buffer): void {
    const at = this.#reserve(bytes.length);
    this.#chunk.set(bytes, at);
  }

  /** Reserves `count` bytes (less than a chunk) in the write buffer and schedules a flush. */
  #reserve(count: number): number {
    if (this.#filled + count > this.#chunk.length) this.#flush();
    if (!this.#reading && !this.#flushScheduled) {
      this.#flushScheduled = true;
      queueMicrotask(() => {
        this.#flushScheduled = false;
        this.#flush();
      });
    }
    const at = this.#filled;
    this.#filled += count;
    return at;
  }

  #flush(): void {
    if (this.#filled === 0) return;
    this.#socket.write(this.#filled === this.#chunk.length ? this.#chunk : this.#chunk.subarray(0, this.#filled));
    // The socket still references the buffer, so it must not be overwritten.
    if (this.#socket.writableLength > 0) this.#chunk = Buffer.allocUnsafeSlow(chunkBytes);
    this.#filled = 0;
  }

  #topUp(bytes: number): void {
    const update = Buffer.alloc(4);
    update.writeUInt32BE(bytes);
    this.#write(frame(FrameType.windowUpdate, 0, 0, update));
  }

  /** Encodes headers as HPACK literals without indexing, so the same bytes can be reused. */
  #headersOf(path: string): Buffer {
    const known = this.#headers.get(path);
    if (known !== undefined) return known;
    const literal = (name: string, value: string): Buffer =>
      Buffer.concat([
        Buffer.from([0, name.length]),
        Buffer.from(name),
        Buffer.from([value.length]),
        Buffer.from(value),
      ]);
    const { token, certificate } = this.#credentials;
    const built = Buffer.concat([
      // :method POST, :scheme http or https
      Buffer.from([0x83, certificate === undefined ? 0x86 : 0x87]),
      literal(':path', path),
      literal(':authority', this.#authority),
      literal('content-type', 'application/grpc'),
      literal('te', 'trailers'),
      token === undefined ? nothing : literal('token', token),
    ]);
    this.#headers.set(path, built);
    return built;
  }

  #onBytes(bytes: Buffer): true {
    this.#reading = true;
    this.#frames.read(bytes);
    this.#reading = false;
    this.#flush();
    return true;
  }

  #listener(): FrameListener {
    return {
      onPayload: (stream, bytes, start, end) => {
        if (this.#longCalls.size > 0) this.#longCalls.get(stream)?.onBytes(bytes, start, end);
      },
      onData: (stream, flags, length) => {
        this.#received += length;
        if (this.#received > windowRefill) {
          this.#topUp(this.#received);
          this.#received = 0;
        }
        if (length >= prefixBytes) this.#calls.take(stream)?.(true);
        if ((flags & Flag.endStream) !== 0) this.#onEnd(stream);
      },
      onFrame: (bytes, at, end) => this.#onFrame(bytes, at, end),
    };
  }

  /** Handles the non-DATA frame at bytes [at, end). */
  #onFrame(bytes: Buffer, at: number, end: number): void {
    const flags = bytes[at + 4]!;
    const stream = bytes.readUInt32BE(at + 5) & windowMax;
    const start = at + frameHeaderBytes;
    switch (bytes[at + 3]!) {
      case FrameType.headers:
        if ((flags & Flag.endStream) !== 0) this.#onEnd(stream);
        break;
      case FrameType.rstStream:
        this.#onEnd(stream);
        break;
      case FrameType.settings:
        if ((flags & Flag.ack) === 0) this.#write(frame(FrameType.settings, Flag.ack, 0, nothing));
        break;
      case FrameType.ping:
        if ((flags & Flag.ack) === 0) this.#write(frame(FrameType.ping, Flag.ack, 0, bytes.subarray(start, end)));
        break;
      case FrameType.windowUpdate:
        if (stream === 0) this.#onWindow(bytes.readUInt32BE(start) & windowMax);
        break;
      case FrameType.goAway:
        throw new Error(`server sent GOAWAY: ${bytes.toString('latin1', start + 8, end)}`);
      default:
        break;
    }
  }

  #onEnd(stream: number): void {
    if (this.#longCalls.size > 0) {
      this.#longCalls.get(stream)?.onEnd();
      this.#longCalls.delete(stream);
    }
    this.#calls.take(stream)?.(false);
  }

  #onWindow(increment: number): void {
    this.#sendWindow += increment;
    while (this.#blocked.length > 0 && this.#sendWindow >= this.#blocked[0]!.cost) {
      const { send, cost } = this.#blocked.shift()!;
      this.#sendWindow -= cost;
      send();
    }
  }
}

function secureOptions({ certFile, keyFile }: Certificate): ConnectionOptions {
  const cert = readFileSync(certFile);
  return { ca: cert, cert, key: readFileSync(keyFile), ALPNProtocols: ['h2'] };
}
