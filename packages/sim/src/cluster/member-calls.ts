/** The calls that a simulated member's process serves, and the check that they release its memory. */
import type { Clock, Logger } from '@quorate/base';
import { parkedPaths, services } from '@quorate/proto';
import { type ByteBudget, CallGroup, callOverheadBytes, RequestQueue, ServedCall } from '@quorate/rpc';

/** The key of the requests that test whether a member serves. They never wait for the request budget. */
export const probeKey: Buffer = Buffer.from('probe');

export class MemberCalls {
  readonly #budget: ByteBudget;
  readonly #logger: Logger;
  readonly #groups: CallGroup[] = [];

  constructor(budget: ByteBudget, logger: Logger) {
    this.#budget = budget;
    this.#logger = logger;
  }

  /** Returns the group for the calls of a new connection. */
  connect(clock: Clock, isEmbedded = false): CallGroup {
    const group = new CallGroup({ clock, logger: this.#logger, budget: this.#budget, isEmbedded });
    this.#groups.push(group);
    return group;
  }

  /** Describes the memory in use, unless it is exactly the requests of the open parked calls. */
  describeUsage(): string | undefined {
    const { requests, parked, totalResponseBytes, totalBytes } = this.#budget;
    const calls = this.#groups.flatMap((group) => group.all() as SimCall[]);
    const parkedBytes = calls.reduce((bytes, call) => bytes + call.parkedBytes, 0);
    if (totalBytes === parkedBytes && parked.totalBytes === parkedBytes) return undefined;
    const parkedText = `${parked.totalBytes} of parked calls, which should have ${parkedBytes}`;
    return `${requests.totalBytes} bytes of requests, ${totalResponseBytes} of responses and ${parkedText}`;
  }
}

/** What the simulator's transports share. */
export abstract class SimCall extends ServedCall {
  protected readonly requests: RequestQueue<unknown> = new RequestQueue(() => this.isOver);
  #requestBytes = 0;

  get commonName(): undefined {
    return undefined;
  }

  /** What the call should hold while it waits indefinitely. It does not consult the budget. */
  get parkedBytes(): number {
    const isParked = parkedPaths.has(this.path) && !this.isReceiving && !this.isOver;
    return isParked ? this.#requestBytes + callOverheadBytes : 0;
  }

  /** Sends the only response, and ends the call. */
  abstract encoded(bytes: Buffer): void;

  /** Sends one response of a stream. Returns false if the handler must wait. */
  abstract sendEncoded(bytes: Buffer): boolean;

  sendHeaders(): void {}

  ok(response: unknown): void {
    this.encoded(this.method.response.encode(response));
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  send(response: unknown): boolean {
    return this.sendEncoded(this.method.response.encode(response));
  }

  /** Runs the handler with its only request, once the budget admits it. */
  protected submit(request: unknown, sizeBytes: number): void {
    this.#requestBytes = sizeBytes;
    // A leadership transfer is a fault, which must not strike after the faults have ended.
    const isTransfer = this.path === services.maintenance.methods.moveLeader.path;
    // Workloads do not wait for their responses, so a slow member's queue can outgrow any time limit of a probe.
    if (isTransfer || (request as { readonly key?: unknown }).key === probeKey) this.run(request);
    else this.admit(sizeBytes, sizeBytes, () => this.run(request));
  }
}
