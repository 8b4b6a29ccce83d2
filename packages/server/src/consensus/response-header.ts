/**
 * Builds response headers: cluster ID, member ID, term and revision. Only the revision changes
 * often, so the other fields are encoded once and the revision is appended to each response.
 */
import type { ClusterId, MemberId } from '@quorate/base';
import { encodeHeaderPrefix, type HeaderPrefix, ResponseHeader } from '@quorate/proto';

export class HeaderSource {
  readonly #clusterId: ClusterId;
  readonly #memberId: MemberId;
  #term = 0;
  #prefix: HeaderPrefix;
  #last: ResponseHeader;

  constructor(clusterId: ClusterId, memberId: MemberId) {
    this.#clusterId = clusterId;
    this.#memberId = memberId;
    this.#prefix = encodeHeaderPrefix({ clusterId, memberId, raftTerm: 0 });
    this.#last = this.#make(0);
  }

  /** Returns the encoded header without the revision. */
  prefix(): HeaderPrefix {
    return this.#prefix;
  }

  /**
   * Returns a header with `revision`, reusing the same object until a field changes. Revision 0
   * omits the field, as in Cluster service responses.
   */
  header(revision: number): ResponseHeader {
    if (this.#last.revision !== revision || this.#last.raftTerm !== this.#term) this.#last = this.#make(revision);
    return this.#last;
  }

  termChanged(term: number): void {
    if (term === this.#term) return;
    this.#term = term;
    this.#prefix = encodeHeaderPrefix({ clusterId: this.#clusterId, memberId: this.#memberId, raftTerm: term });
  }

  #make(revision: number): ResponseHeader {
    return ResponseHeader.create({
      clusterId: this.#clusterId,
      memberId: this.#memberId,
      revision,
      raftTerm: this.#term,
    });
  }
}
