/**
 * Serializes messages to compact JSON as etcd's gateway does: original field names, no default
 * values, 64-bit integers as strings, and bytes as base64.
 */
import { type Codec, type FieldInfo, isExtension } from '../codec.ts';
import { Reader } from '../reader.ts';

type AnyMessage = Record<string, unknown>;

/** Encoded messages up to this size are serialized in one chunk. */
const wholeBytesMax = 256 * 1024;
/** Minimum chunk length in characters. */
const pieceLength = 64 * 1024;

/** Serializes a message to a JSON string. */
export function messageText(codec: Codec<unknown>, message: unknown): string {
  return object(codec.fields.flatMap((field) => fieldText(field, (message as AnyMessage)[field.property])));
}

/**
 * Serializes an encoded message in chunks, so that a response with a million keys does not block
 * the event loop.
 */
export function* messagePieces(codec: Codec<unknown>, bytes: Buffer): Generator<string, void, undefined> {
  if (bytes.length <= wholeBytesMax) {
    yield messageText(codec, codec.decode(bytes));
    return;
  }
  const { rest, lists } = outline(codec, bytes);
  const message = codec.decode(rest) as AnyMessage;
  let text = '';
  let separator = '{';
  for (const field of codec.fields) {
    const items = lists.get(field);
    if (items === undefined) {
      for (const part of fieldText(field, message[field.property])) {
        text += separator + part;
        separator = ',';
      }
      continue;
    }
    text += `${separator}"${field.name}":`;
    separator = ',';
    const item = field.message!();
    for (const [i, view] of items.entries()) {
      text += (i === 0 ? '[' : ',') + messageText(item, item.decode(view));
      if (text.length < pieceLength) continue;
      yield text;
      text = '';
    }
    text += ']';
  }
  yield `${text}}`;
}

/**
 * Splits an encoded message into the items of its repeated message fields and the remaining fields.
 */
function outline(
  codec: Codec<unknown>,
  bytes: Buffer,
): { readonly rest: Buffer; readonly lists: ReadonlyMap<FieldInfo, Buffer[]> } {
  const byNumber = new Map(codec.fields.map((field) => [field.number, field]));
  const lists = new Map<FieldInfo, Buffer[]>();
  const others: Buffer[] = [];
  const reader = new Reader(bytes);
  while (reader.pos < bytes.length) {
    const start = reader.pos;
    const tag = reader.tag();
    const field = byNumber.get(tag >>> 3);
    if (field?.repeated === true && field.kind === 'message') {
      const items = lists.get(field);
      if (items === undefined) lists.set(field, [reader.bytes()]);
      else items.push(reader.bytes());
    } else {
      reader.skip(tag);
      others.push(bytes.subarray(start, reader.pos));
    }
  }
  return { rest: Buffer.concat(others), lists };
}

function object(parts: readonly string[]): string {
  return `{${parts.join(',')}}`;
}

/** Returns `"name":value`, or nothing if the field has its default value or is not etcd's. */
function fieldText(field: FieldInfo, value: unknown): string[] {
  if (isExtension(field)) return [];
  if (field.repeated) {
    const items = value as readonly unknown[];
    return items.length === 0 ? [] : [`"${field.name}":[${items.map((item) => valueText(field, item)).join(',')}]`];
  }
  if (value === undefined || (field.oneof === undefined && isDefault(value))) return [];
  return [`"${field.name}":${valueText(field, value)}`];
}

function isDefault(value: unknown): boolean {
  return !value || (value instanceof Buffer && value.length === 0);
}

function valueText(field: FieldInfo, value: unknown): string {
  switch (field.kind) {
    case 'message':
      return messageText(field.message!(), value);
    case 'bytes':
      return `"${(value as Buffer).toString('base64')}"`;
    case 'string':
      return JSON.stringify(value);
    case 'enum': {
      const name = Object.entries(field.enumeration!()).find(([, number]) => number === value)?.[0];
      return name === undefined ? String(value) : `"${name}"`;
    }
    case 'int64':
      return `"${typeof value === 'bigint' ? BigInt.asIntN(64, value) : value}"`;
    case 'uint64':
      return `"${value}"`;
    default:
      return String(value);
  }
}
