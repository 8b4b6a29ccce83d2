/** A channel that creates its transport on first use, which for grpc-js means loading that library. */
import type { Attempt, BidiStream, Channel } from './channel.ts';

export class LazyChannel implements Channel {
  readonly carriesAnyPath = true;
  readonly #load: () => Promise<Channel>;
  #loading: Promise<Channel> | undefined;
  #channel: Channel | undefined;
  #isClosed = false;

  constructor(load: () => Promise<Channel>) {
    this.#load = load;
  }

  get isConnected(): boolean {
    return this.#channel?.isConnected === true;
  }

  get bytesRead(): number | undefined {
    return this.#channel?.bytesRead;
  }

  async connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const channel = await this.#loaded();
    await channel.connect(timeoutMs, signal);
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    if (this.#channel !== undefined) return this.#channel.unary(path, request, attempt);
    return this.#loaded().then((channel) => channel.unary(path, request, attempt));
  }

  async *serverStream(path: string, request: Buffer, attempt: Attempt): AsyncGenerator<Buffer, void, undefined> {
    const channel = this.#channel ?? (await this.#loaded());
    yield* channel.serverStream(path, request, attempt);
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    if (this.#channel === undefined) throw new Error('a channel must be connected before its first stream');
    return this.#channel.bidiStream(path, attempt);
  }

  close(): void {
    this.#isClosed = true;
    this.#channel?.close();
  }

  #loaded(): Promise<Channel> {
    this.#loading ??= this.#load().then((channel) => {
      this.#channel = channel;
      if (this.#isClosed) channel.close();
      return channel;
    });
    return this.#loading;
  }
}
