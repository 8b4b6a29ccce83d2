/**
 * Types and formatting for member, cluster, lease and watch ids. Clients and peers may send any
 * 64-bit value, so ids are always bigints. They are printed in unpadded hex, as in etcd.
 */

/** A member id. 0n means no member. */
export type MemberId = bigint;
/** A cluster id. */
export type ClusterId = bigint;
/** An unsigned 64-bit lease id. 0n means no lease. */
export type LeaseId = bigint;

/** The id that stands for an unknown leader or for no vote. */
export const noMember: MemberId = 0n;
/** The lease id of a key without a lease. */
export const noLease: LeaseId = 0n;

/** Formats an id as etcd does: unpadded hex, with two's complement for negative values. */
export function formatId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Parses the output of {@link formatId}. Returns undefined unless `text` is 1 to 16 hex digits. */
export function parseId(text: string): bigint | undefined {
  return /^[0-9a-fA-F]{1,16}$/.test(text) ? BigInt(`0x${text}`) : undefined;
}
