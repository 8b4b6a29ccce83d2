/** Counts length-prefixed gRPC messages in a byte stream. */

/** Size of the compression flag and length that precede each message. */
export const prefixBytes = 5;

/**
 * Returns a function that consumes bytes [start, end) of a stream and calls `onMessage` for each
 * complete message.
 */
export function countMessages(onMessage: () => void): (bytes: Buffer, start: number, end: number) => void {
  let prefixSeen = 0;
  let length = 0;
  let missing = 0;
  return (bytes, start, end) => {
    for (let at = start; at < end; ) {
      if (prefixSeen < prefixBytes) {
        // Skip the first byte, which is the compression flag.
        if (prefixSeen++ > 0) length = length * 256 + bytes[at]!;
        at++;
        missing = length;
      } else {
        const taken = Math.min(missing, end - at);
        at += taken;
        missing -= taken;
      }
      if (prefixSeen < prefixBytes || missing > 0) continue;
      prefixSeen = 0;
      length = 0;
      onMessage();
    }
  };
}
