/** Everything that one call holds of the byte budget, or waits for. */
import { debugAssert } from '@quorate/base';
import { KvError } from '@quorate/proto';
import type { Account } from './byte-budget.ts';
import { Reservation, type Share, type Waiter } from './pool.ts';

/** The estimated memory of a call without its messages. */
export const callOverheadBytes = 1_024;

/** What a handler uses to reserve a response before it builds it. */
export interface ResponseMemory {
  /** Identifies the call's connection. */
  readonly account: Account;
  /** The size of the largest response. */
  readonly responseBytesMax: number;
  /** The size of the largest response that is passed to `Reply.pieces`. */
  readonly listBytesMax: number;
  /** The size of the reservation for the next response. */
  readonly reservedBytes: number;
  /** Whether responses are waiting for memory, so that a new one probably has to wait too. */
  readonly isContended: boolean;
  /**
   * Grows the reservation for the next response to `bytes`, if they fit now. Sending a response or
   * ending the call releases it.
   */
  tryReserve(bytes: number): boolean;
  /**
   * Releases the reservation, and calls `start` in a later turn with one of `bytes`. No call holds
   * response memory while it waits for more, so calls cannot deadlock. `start` is never called
   * after {@link release} or the end of the call.
   */
  reserve(bytes: number, start: () => void): void;
  /** Releases the reservation, or stops waiting for it. */
  release(): void;
}

/** Uses `private` because `#` fields slow down construction. */
export class CallMemory implements ResponseMemory {
  readonly account: Account;
  private readonly sendsPieces: boolean;
  private readonly request: Reservation;
  /** The response that the handler is building. */
  private building: Reservation | undefined = undefined;
  /** The responses that the transport has not sent yet. */
  private unsent: Reservation | undefined = undefined;
  /** A call waits for one thing at a time: first its request, and then a response. */
  private waiting: { readonly share: Share; readonly waiter: Waiter } | undefined = undefined;
  private isClosed = false;

  /** `sendsPieces` tells whether the transport sends a response in pieces without joining them. */
  constructor(account: Account, sendsPieces: boolean) {
    this.account = account;
    this.sendsPieces = sendsPieces;
    this.request = new Reservation(account.requests);
  }

  get requestBytes(): number {
    return this.request.bytes;
  }

  get isWaiting(): boolean {
    return this.waiting !== undefined;
  }

  get isParked(): boolean {
    return this.request.bytesIn(this.account.parked) > 0;
  }

  get unsentBytes(): number {
    return this.unsent?.bytes ?? 0;
  }

  // ---- request

  /**
   * Reserves a request that the transport can hold back, if it fits now and overtakes no other.
   * Otherwise, the caller passes it to {@link waitForRequest}.
   */
  tryAdmit(sizeBytes: number): boolean {
    const { account } = this;
    const { requests } = account;
    const bytes = sizeBytes + callOverheadBytes;
    if (requests.hasWaiters || !requests.pool.fits(requests, bytes, 0) || account.isOverloaded(requests, 0))
      return false;
    this.request.resize(bytes);
    return true;
  }

  /**
   * Calls `start` once the request is reserved. Until then, the transport buffers `bufferedBytes`
   * of it. Throws KvError tooManyRequests if even those do not fit.
   */
  waitForRequest(sizeBytes: number, bufferedBytes: number, start: () => void): void {
    const { account, request } = this;
    const queuedBytes = account.isEmbedded ? 0 : bufferedBytes + callOverheadBytes;
    if (account.isOverloaded(account.requests, queuedBytes)) throw new KvError('tooManyRequests');
    this.wait(account.requests, request, { bytes: sizeBytes + callOverheadBytes, queuedBytes, start });
  }

  /**
   * Reserves a request that is already in memory. Returns false if it exceeds the connection's
   * share, which the transport should then slow down. Throws KvError tooManyRequests.
   */
  acceptRequest(sizeBytes: number): boolean {
    debugAssert(!this.isClosed, 'request reserved after the end of its call');
    const { account, request } = this;
    const { requests } = account;
    const bytes = sizeBytes + callOverheadBytes;
    if (this.waiting !== undefined) this.release();
    if (bytes > request.bytes && account.isOverloaded(requests, bytes - request.bytes))
      throw new KvError('tooManyRequests');
    const fits = requests.pool.fits(requests, bytes, request.bytes);
    request.resize(bytes);
    return fits;
  }

  /** Moves the request to the pool for which nothing waits. Returns false if it does not fit. */
  tryPark(): boolean {
    const { account, request } = this;
    if (this.isParked) return true;
    if (account.isOverloaded(account.parked, request.bytes)) return false;
    request.resize(request.bytes, account.parked);
    return true;
  }

  releaseRequest(): void {
    this.request.resize(0);
  }

  // ---- responses

  get responseBytesMax(): number {
    return this.account.budget.sizes.responseBytesMax;
  }

  get listBytesMax(): number {
    return this.sendsPieces ? this.account.budget.sizes.listBytesMax : this.responseBytesMax;
  }

  get reservedBytes(): number {
    return this.building?.bytes ?? 0;
  }

  get isContended(): boolean {
    return this.account.budget.responses.hasWaiters;
  }

  tryReserve(bytes: number): boolean {
    if (this.isClosed || bytes <= (this.building?.bytes ?? 0)) return true;
    const share = this.account.responsesOf(bytes);
    this.building ??= new Reservation(share);
    const heldBytes = this.building.bytesIn(share);
    const overtakes = share.hasWaiters && heldBytes === 0 && share.usedBytes + bytes > share.pool.size.lightBytes;
    if (overtakes || !share.pool.fits(share, bytes, heldBytes)) return false;
    this.building.resize(bytes, share);
    return true;
  }

  reserve(bytes: number, start: () => void): void {
    if (this.isClosed) return;
    this.release();
    const share = this.account.responsesOf(bytes);
    this.building ??= new Reservation(share);
    this.wait(share, this.building, { bytes, queuedBytes: 0, start });
  }

  release(): void {
    this.waiting?.share.cancel(this.waiting.waiter);
    this.waiting = undefined;
    this.building?.resize(0);
  }

  /** Records that the handler has sent a response, of which `unsentBytes` are still in memory. */
  sent(unsentBytes: number): void {
    this.building?.resize(0);
    this.setUnsent(unsentBytes);
  }

  /** Records the bytes that the transport has yet to send. They cannot wait, so they always fit. */
  setUnsent(bytes: number): void {
    if (this.isClosed || bytes === this.unsentBytes) return;
    const share = this.account.responsesOf(bytes);
    this.unsent ??= new Reservation(share);
    this.unsent.resize(bytes, share);
  }

  /** Releases everything except the request, and reserves nothing afterward. */
  close(): void {
    this.release();
    this.setUnsent(0);
    this.isClosed = true;
  }

  private wait(share: Share, reservation: Reservation, { bytes, queuedBytes, start }: Waiter): void {
    debugAssert(this.waiting === undefined && !this.isClosed, 'call waits twice, or after its end');
    debugAssert(this.reservedBytes === 0, 'call holds response memory while it waits for more');
    const reserveAndStart = (): void => {
      this.waiting = undefined;
      reservation.resize(bytes, share);
      start();
    };
    this.waiting = { share, waiter: { bytes, queuedBytes, start: reserveAndStart } };
    share.wait(this.waiting.waiter);
  }
}
