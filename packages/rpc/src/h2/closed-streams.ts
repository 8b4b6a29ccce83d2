/**
 * Records why streams were closed, to decide how to handle late frames (RFC 9113, 5.1). After a
 * local reset or an early response, frames in flight are ignored. After a reset by the peer, they
 * are an error. Stream ids that a client skipped are implicitly closed (5.1.1). The history is
 * bounded, and frames for forgotten streams are ignored.
 */
export type Closed = 'byUs' | 'byPeer' | 'normally' | 'skipped' | 'forgotten';

const rememberedMax = 1_024;
/**
 * Maximum number of recorded gaps in stream ids. No known client skips ids. Streams in further gaps
 * are treated as closed normally.
 */
const gapsMax = 16;

export class ClosedStreams {
  private readonly reasons = new Map<number, 'byUs' | 'byPeer'>();
  /** Streams up to this id may have been evicted. */
  private forgottenTo = 0;
  private readonly gaps: { readonly after: number; readonly before: number }[] = [];

  add(id: number, reason: 'byUs' | 'byPeer'): void {
    this.reasons.set(id, reason);
    if (this.reasons.size <= rememberedMax) return;
    // A Map iterates in insertion order, so the first key is the oldest.
    for (const oldest of this.reasons.keys()) {
      this.reasons.delete(oldest);
      this.forgottenTo = Math.max(this.forgottenTo, oldest);
      return;
    }
  }

  /** Records that the stream ids between `after` and `before` were skipped. */
  skip(after: number, before: number): void {
    if (this.gaps.length < gapsMax) this.gaps.push({ after, before });
  }

  /** Returns why a stream is closed. `id` must not exceed the last opened stream id. */
  reason(id: number): Closed {
    const reason = this.reasons.get(id);
    if (reason !== undefined) return reason;
    if (this.gaps.some(({ after, before }) => id > after && id < before)) return 'skipped';
    return id <= this.forgottenTo ? 'forgotten' : 'normally';
  }
}
