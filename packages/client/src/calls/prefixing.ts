/**
 * Translates messages for a namespace. Range bounds need care: an open end becomes the end of the
 * prefix, and the empty key, which means the first key in some requests and is invalid in others,
 * must not become the bare prefix, which lies outside the namespace.
 */
import { keyFromBytes, keyToBytes, prefixEnd } from '@quorate/base';
import { type AnyMethod, type Codec, type FieldInfo, KvError, WatchCreateRequest } from '@quorate/proto';
import { zeroKey } from '../common/bytes.ts';

/** Adds the prefix to the requests of one method, and removes it from the responses. */
export interface Translation {
  readonly request: (prefix: Prefix, request: unknown) => unknown;
  readonly response: (prefix: Prefix, response: unknown) => unknown;
}

/**
 * Returns the translation for a method. Throws TypeError if its calls could escape the namespace.
 */
export function translationOf({ path, hasKeys, request, response }: AnyMethod): Translation {
  if (!hasKeys) return untouched;
  // The Lock and Election services encode keys differently. Namespaces use the client-side
  // versions.
  if (!path.startsWith('/etcdserverpb.')) throw new TypeError(`a namespace does not offer ${path}`);
  return { request: translator(request, inward), response: translator(response, outward) };
}

const untouched: Translation = { request: (_prefix, request) => request, response: (_prefix, response) => response };

type Translator = (prefix: Prefix, value: unknown) => unknown;

/** The translation rules for either requests or responses. */
interface Direction {
  /** Translations of bytes fields, by their names in the .proto files. */
  readonly rules: Readonly<Record<string, (prefix: Prefix, bytes: never, message: string) => unknown>>;
  readonly translators: Map<Codec<unknown>, Translator>;
}

const inward: Direction = {
  rules: {
    // Members treat the empty key of a watch as the smallest possible key.
    key: (prefix, key: Buffer, message) =>
      prefix.key(key.length === 0 && message === WatchCreateRequest.name ? zeroKey : key),
    range_end: (prefix, end: Buffer) => prefix.end(end),
  },
  translators: new Map(),
};
const outward: Direction = {
  rules: {
    key: (prefix, key: Buffer) => prefix.without(key),
    // A lease may also have keys outside the namespace.
    keys: (prefix, keys: readonly Buffer[]) => keys.filter((key) => prefix.owns(key)).map((key) => prefix.without(key)),
  },
  translators: new Map(),
};

/**
 * Builds a translator from a message's schema. Throws TypeError for a bytes field without a rule.
 */
function translator(codec: Codec<unknown>, direction: Direction): Translator {
  const known = direction.translators.get(codec);
  if (known !== undefined) return known;
  const changes: { readonly property: string; readonly change: Translator }[] = [];
  const translate: Translator = (prefix, message) => {
    if (changes.length === 0) return message;
    const changed = codec.create(message as object) as Record<string, unknown>;
    for (const { property, change } of changes) {
      const field = (message as Record<string, unknown>)[property];
      if (field !== undefined) changed[property] = change(prefix, field);
    }
    return changed;
  };
  // Register the translator before visiting the fields, because transactions are recursive.
  direction.translators.set(codec, translate);
  try {
    for (const field of codec.fields) {
      const change = changeOf(field, codec.name, direction);
      if (change !== undefined) changes.push({ property: field.property, change });
    }
  } catch (error) {
    // Discard the partially built translators.
    direction.translators.clear();
    throw error;
  }
  return translate;
}

function changeOf(
  { name, kind, repeated, message }: FieldInfo,
  of: string,
  direction: Direction,
): Translator | undefined {
  if (message !== undefined) {
    if (name === 'header') return undefined;
    const one = translator(message(), direction);
    return repeated ? (prefix, list) => (list as readonly unknown[]).map((item) => one(prefix, item)) : one;
  }
  if (kind !== 'bytes' || name === 'value') return undefined;
  const rule = direction.rules[name];
  if (rule === undefined) throw new TypeError(`a namespace does not know whether ${of}.${name} is a key`);
  return (prefix, bytes) => rule(prefix, bytes as never, of);
}

/** The key prefix of a namespace. */
export class Prefix {
  readonly #bytes: Buffer;
  /** Exclusive end of the prefix range. */
  readonly #end: Buffer;

  constructor(bytes: Buffer) {
    // Copy the bytes, because they are used for the lifetime of the namespace.
    this.#bytes = Buffer.from(bytes);
    this.#end = keyToBytes(prefixEnd(keyFromBytes(bytes)));
  }

  get hex(): string {
    return this.#bytes.toString('hex');
  }

  /** Adds the prefix to a key. Throws `emptyKey` for the empty key, as members do. */
  key(key: Buffer): Buffer {
    if (key.length === 0) throw new KvError('emptyKey');
    return Buffer.concat([this.#bytes, key]);
  }

  /**
   * Translates a range end. An empty one (a single key) stays empty, and an open one becomes the
   * end of the prefix.
   */
  end(end: Buffer): Buffer {
    if (end.length === 0) return end;
    return end.equals(zeroKey) ? this.#end : Buffer.concat([this.#bytes, end]);
  }

  owns(key: Buffer): boolean {
    return key.subarray(0, this.#bytes.length).equals(this.#bytes);
  }

  without(key: Buffer): Buffer {
    return key.subarray(this.#bytes.length);
  }
}
