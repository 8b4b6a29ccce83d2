/**
 * Encodes adapter messages with the semantics of Socket.IO's own packets: JSON that may contain
 * binary data at any depth. The layout is the length of the JSON text (4 bytes, big-endian), the
 * text, and the binary parts. The text locates each part by its path, so no user data can be
 * mistaken for a placeholder.
 */

type Path = readonly string[];

interface Envelope {
  readonly message: object;
  readonly parts: readonly (readonly [path: Path, length: number])[];
}

const headerBytes = 4;

export function encodeMessage(original: object): Buffer {
  const parts: [Path, Uint8Array][] = [];
  const message = extractBinary(original, [], parts) as object;
  const envelope: Envelope = { message, parts: parts.map(([path, bytes]) => [path, bytes.length]) };
  const text = Buffer.from(JSON.stringify(envelope));
  const header = Buffer.alloc(headerBytes);
  header.writeUInt32BE(text.length);
  return Buffer.concat([header, text, ...parts.map(([, bytes]) => bytes)]);
}

/** Returns the message, with its binary parts as Buffers. Throws if it is malformed. */
export function decodeMessage(bytes: Buffer): object {
  let offset = headerBytes + bytes.readUInt32BE();
  const { message, parts } = JSON.parse(bytes.toString('utf8', headerBytes, offset)) as Envelope;
  for (const [path, length] of parts) {
    let parent = message as Record<string, unknown>;
    for (const [i, key] of path.entries()) {
      if (!Object.hasOwn(parent, key)) throw new RangeError('a binary part has no place in its message');
      if (i < path.length - 1) parent = parent[key] as Record<string, unknown>;
      else parent[key] = bytes.subarray(offset, offset + length);
    }
    offset += length;
  }
  return message;
}

/** Returns a copy of `original` with null in place of binary data, which is added to `parts`. */
function extractBinary(original: unknown, path: string[], parts: [Path, Uint8Array][]): unknown {
  const value = bytesOf(original) ?? (hasToJson(original) ? original.toJSON() : original);
  if (typeof value !== 'object' || value === null) return value;
  const bytes = bytesOf(value);
  if (bytes !== undefined) {
    parts.push([[...path], bytes]);
    return null;
  }
  const visit = (child: unknown, key: string | number): unknown => {
    path.push(String(key));
    const copy = extractBinary(child, path, parts);
    path.pop();
    return copy;
  };
  if (Array.isArray(value)) return value.map(visit);
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [key, visit(child, key)]));
}

function bytesOf(value: unknown): Uint8Array | undefined {
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : undefined;
}

function hasToJson(value: unknown): value is { toJSON(): unknown } {
  return typeof (value as { toJSON?: unknown } | null | undefined)?.toJSON === 'function';
}
