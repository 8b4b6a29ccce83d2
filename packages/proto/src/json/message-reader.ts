/**
 * Parses messages from JSON as etcd's gateway does. Accepts standard or URL-safe base64 for bytes,
 * numbers or strings for integers, names or numbers for enums, and original or camel-case field
 * names. Unknown fields are ignored.
 */
import type { Codec, FieldInfo } from '../codec.ts';
import { nestingMax } from '../reader.ts';
import { JsonError } from './json-error.ts';
import { endOfValue, skipSpace } from './syntax.ts';

type AnyMessage = Record<string, unknown>;

/** Parses JSON messages and caches the field names of each type. */
export class MessageReader {
  readonly #fields = new Map<Codec<unknown>, ReadonlyMap<string, FieldInfo>>();

  /**
   * Parses the first JSON value in `text` and ignores the rest. Empty input yields an empty
   * message. Throws JsonError.
   */
  read<T>(codec: Codec<T>, text: string): T {
    const start = skipSpace(text, 0);
    if (start === text.length) return codec.create();
    const value = text.slice(start, endOfValue(text, start));
    return new JsonParser(value, (of) => this.#fieldsOf(of)).message(codec as Codec<unknown>) as T;
  }

  #fieldsOf(codec: Codec<unknown>): ReadonlyMap<string, FieldInfo> {
    let fields = this.#fields.get(codec);
    if (fields === undefined) {
      fields = new Map(codec.fields.flatMap((field) => [[field.json, field] as const, [field.name, field] as const]));
      this.#fields.set(codec, fields);
    }
    return fields;
  }
}

/** A single pass over JSON whose syntax was already validated. */
class JsonParser {
  readonly #text: string;
  readonly #fieldsOf: (codec: Codec<unknown>) => ReadonlyMap<string, FieldInfo>;
  #pos = 0;
  #depth = 0;

  constructor(text: string, fieldsOf: (codec: Codec<unknown>) => ReadonlyMap<string, FieldInfo>) {
    this.#text = text;
    this.#fieldsOf = fieldsOf;
  }

  message(codec: Codec<unknown>): unknown {
    if (this.#next() !== '{') throw this.#unexpected();
    if (++this.#depth > nestingMax) throw new JsonError('exceeded max recursion depth');
    const message = codec.create() as AnyMessage;
    const fields = this.#fieldsOf(codec);
    const seen: FieldInfo[] = [];
    this.#pos++;
    while (this.#next() !== '}') {
      const at = this.#pos;
      const field = fields.get(this.#string());
      const end = this.#pos;
      this.#next();
      this.#pos++;
      if (field === undefined) {
        this.#pos = endOfValue(this.#text, this.#pos);
        continue;
      }
      if (seen.includes(field)) throw this.#error(at, `duplicate field ${this.#text.slice(at, end)}`);
      seen.push(field);
      if (this.#next() === 'n') {
        this.#pos += 'null'.length;
        continue;
      }
      if (field.oneof !== undefined && seen.some((other) => isSet(message, other, field.oneof))) {
        const name = this.#text.slice(at, end);
        throw this.#error(at, `error parsing ${name}, oneof ${codec.name}.${field.oneof} is already set`);
      }
      const value = field.repeated ? this.#list(field) : this.#value(field);
      if (value !== undefined) message[field.property] = value;
    }
    this.#pos++;
    this.#depth--;
    return message;
  }

  #list(field: FieldInfo): unknown[] {
    if (this.#next() !== '[') throw this.#unexpected();
    const items: unknown[] = [];
    this.#pos++;
    while (this.#next() !== ']') {
      const item = this.#value(field);
      if (item !== undefined) items.push(item);
    }
    this.#pos++;
    return items;
  }

  /** Returns undefined for an unknown enum name, which is ignored like an unknown field. */
  #value(field: FieldInfo): unknown {
    if (field.kind === 'message') return this.message(field.message!());
    const first = this.#next();
    const at = this.#pos;
    let value: unknown;
    if (first === '"') {
      value = fromText(field, this.#string());
      if (value === undefined && field.kind === 'enum') return undefined;
    } else if (first === '{' || first === '[') {
      this.#pos++;
    } else {
      this.#pos = endOfValue(this.#text, at);
      value = fromWord(field, this.#text.slice(at, this.#pos));
    }
    if (value !== undefined) return value;
    const found = this.#text.slice(at, this.#pos);
    throw this.#error(at, `invalid value for ${field.kind} field ${field.json}: ${found}`);
  }

  /** Skips whitespace and a comma, and returns the first character of the next token. */
  #next(): string | undefined {
    this.#pos = skipSpace(this.#text, this.#pos);
    if (this.#text[this.#pos] === ',') this.#pos = skipSpace(this.#text, this.#pos + 1);
    return this.#text[this.#pos];
  }

  #string(): string {
    const start = this.#pos;
    let end = this.#text.indexOf('"', start + 1);
    while (isEscaped(this.#text, end)) end = this.#text.indexOf('"', end + 1);
    this.#pos = end + 1;
    const content = this.#text.slice(start + 1, end);
    return content.includes('\\') ? (JSON.parse(`"${content}"`) as string) : content;
  }

  #unexpected(): JsonError {
    const start = this.#pos;
    const isBracket = /[[{]/.test(this.#text[start] ?? '');
    const token = this.#text.slice(start, isBracket ? start + 1 : endOfValue(this.#text, start));
    return new JsonError(`proto: syntax error ${this.#position(start)}: unexpected token ${token}`);
  }

  #error(pos: number, reason: string): JsonError {
    return new JsonError(`proto: ${this.#position(pos)}: ${reason}`);
  }

  #position(pos: number): string {
    const lines = this.#text.slice(0, pos).split('\n');
    return `(line ${lines.length}:${[...lines.at(-1)!].length + 1})`;
  }
}

function isSet(message: AnyMessage, field: FieldInfo, oneof: string | undefined): boolean {
  return field.oneof === oneof && message[field.property] !== undefined;
}

function isEscaped(text: string, pos: number): boolean {
  let at = pos;
  while (text[at - 1] === '\\') at--;
  return (pos - at) % 2 === 1;
}

/** Converts a JSON string to a field value. Returns undefined if it is invalid. */
function fromText(field: FieldInfo, text: string): unknown {
  switch (field.kind) {
    case 'string':
      return text;
    case 'bytes':
      return bytesOf(text);
    case 'enum': {
      const table = field.enumeration!();
      // Exclude inherited properties such as `toString`.
      return Object.hasOwn(table, text) ? table[text] : undefined;
    }
    case 'bool':
      return undefined;
    default:
      return numberOf(field, text);
  }
}

/** Converts a JSON number or boolean to a field value. Returns undefined if it is invalid. */
function fromWord(field: FieldInfo, word: string): unknown {
  switch (field.kind) {
    case 'string':
    case 'bytes':
      return undefined;
    case 'bool':
      return word === 'true' ? true : word === 'false' ? false : undefined;
    default:
      return numberOf(field, word);
  }
}

/**
 * Decodes standard or URL-safe base64. As in Go, padding is optional and line breaks are ignored.
 */
function bytesOf(text: string): Buffer | undefined {
  const bytes = decodeBase64(text);
  return bytes === undefined && /[\r\n]/.test(text) ? decodeBase64(text.replace(/[\r\n]/g, '')) : bytes;
}

function decodeBase64(text: string): Buffer | undefined {
  const padding = text.length % 4 !== 0 ? 0 : text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0;
  const letters = text.length - padding;
  const bytes = Buffer.from(text, 'base64');
  // Node.js skips invalid characters, so detect them by the decoded length.
  return letters % 4 !== 1 && bytes.length === Math.floor((letters * 3) / 4) ? bytes : undefined;
}

const bounds = {
  enum: [-(2n ** 31n), 2n ** 31n - 1n],
  int32: [-(2n ** 31n), 2n ** 31n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
} as const;

/**
 * Parses an integer as the codecs do: ids as bigints, others as numbers clamped to the safe range.
 */
function numberOf({ kind, bigint }: FieldInfo, text: string): number | bigint | undefined {
  const value = integerOf(text);
  const [min, max] = bounds[kind as keyof typeof bounds];
  if (value === undefined || value < min || value > max) return undefined;
  if (bigint !== undefined) return bigint === 'unsigned' ? BigInt.asUintN(64, value) : value;
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, Number(value)));
}

/** Maximum digits of a 64-bit integer. Prevents an exponent from expanding into a huge number. */
const digitsMax = 20;

/** Parses an integer in any JSON number notation, such as `12` or `1.20e1`. */
function integerOf(text: string): bigint | undefined {
  const parts = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(text);
  if (parts === null) return undefined;
  const [, sign, whole = '', fraction = '', exponent = '0'] = parts;
  const all = whole + fraction;
  const end = zerosBeginAt(all);
  if (end === 0) return 0n;
  const digits = all.slice(0, end).replace(/^0+/, '');
  const shift = Number(exponent) - fraction.length + all.length - end;
  if (shift < 0 || digits.length + shift > digitsMax) return undefined;
  return BigInt(`${sign}${digits}${'0'.repeat(shift)}`);
}

/**
 * Returns the offset of the trailing zeros. A regular expression would take quadratic time, which
 * is minutes for a request of maximum size.
 */
function zerosBeginAt(digits: string): number {
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return end;
}
