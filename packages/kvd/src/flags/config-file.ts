/**
 * Settings from a config file: etcd's YAML, of which JSON is a part. Keys are names of flags, in
 * any case as etcd takes them; some may be in etcd's sections. Only the first document counts.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { flagName } from '@quorate/base';
import type * as Yaml from 'yaml';
import { fieldOf, isBooleanFlag, isKnown, type Settings, specOf } from './settings.ts';

/** Keys of the sections that are not the flag's name behind a prefix. */
const sections: Readonly<
  Record<string, { readonly prefix: string; readonly names: Readonly<Record<string, string>> }>
> = {
  'client-transport-security': {
    prefix: '',
    names: {
      'allowed-hostname': 'client-cert-allowed-hostname',
      'allowed-hostnames': 'client-cert-allowed-hostname',
      'crl-file': 'client-crl-file',
    },
  },
  'peer-transport-security': {
    prefix: 'peer-',
    names: {
      'allowed-cn': 'peer-cert-allowed-cn',
      'allowed-cns': 'peer-cert-allowed-cn',
      'allowed-hostname': 'peer-cert-allowed-hostname',
      'allowed-hostnames': 'peer-cert-allowed-hostname',
    },
  },
  'socket-options': { prefix: 'socket-', names: {} },
  'discovery-config': { prefix: 'discovery-', names: {} },
  'discovery-config.secure': { prefix: 'discovery-', names: {} },
  'discovery-config.auth': { prefix: 'discovery-', names: { username: 'discovery-user' } },
};

/** Adds what the file at `path` says to `settings`; what is wrong is named with its line. */
export function readConfigFile(path: string, settings: Settings): void {
  const { mistakes } = settings;
  let text: string;
  try {
    text = decode(readFileSync(path));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ERR_ENCODING_INVALID_ENCODED_DATA') mistakes.add(`${path}: must be saved as UTF-8`);
    else mistakes.add(`open ${path}: ${code === 'ENOENT' ? 'no such file or directory' : message}`);
    return;
  }
  new FileReader(path, settings).read(text);
}

/** Editors on Windows mark the encoding with the first bytes. */
function decode(bytes: Buffer): string {
  const mark = bytes.toString('latin1', 0, 2);
  const encoding = mark === '\xff\xfe' ? 'utf-16le' : mark === '\xfe\xff' ? 'utf-16be' : 'utf-8';
  const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  // A lone carriage return ends a line in YAML, too, which the library does not know.
  return text.replaceAll(/\r\n?/g, '\n');
}

/** Explains mistakes that are hard to see in a line and that the parser does not name. */
function causeOf(line: string): string | undefined {
  if (line.includes('\u00a0')) return 'the line contains a non-breaking space; use a regular space';
  if (/:\s+(?:"[^"]*"|'[^']*')\s*,\s*$/.test(line)) return 'unexpected comma after the value';
  return /^\s*[\w-]+:[^\s/]/.test(line) ? 'missing space after the colon' : undefined;
}

class FileReader {
  /** Loaded when there is a file to read: it takes as long as the rest of a start. */
  readonly #yaml: typeof Yaml = createRequire(import.meta.url)('yaml');
  readonly #path: string;
  readonly #settings: Settings;
  readonly #lines = new this.#yaml.LineCounter();

  constructor(path: string, settings: Settings) {
    this.#path = path;
    this.#settings = settings;
  }

  read(text: string): void {
    // YAML 1.1 is what etcd reads: `yes` is a boolean. Of two values for a key the last one counts.
    const options = { lineCounter: this.#lines, version: '1.1', uniqueKeys: false, prettyErrors: false } as const;
    const { isMap, parseAllDocuments } = this.#yaml;
    const [document] = parseAllDocuments(text, options);
    if (document === undefined) {
      this.#settings.note('warn', 'the config file is empty', { path: this.#path });
      return;
    }
    if (document.errors.length > 0) {
      this.#readErrors(document, text.split('\n'));
      return;
    }
    const { contents } = document;
    if (isMap(contents)) this.#readMap(document, contents);
    else if (!this.#isNull(contents)) this.#mistake(0, 'must be a mapping of settings, such as "name: default"');
  }

  /** The first of each line: the others follow from it. */
  #readErrors({ errors }: Yaml.Document, lines: readonly string[]): void {
    const named = new Set<number>();
    for (const { pos, message } of errors) {
      const { line } = this.#lines.linePos(pos[0]);
      if (!named.has(line)) this.#mistake(pos[0], causeOf(lines[line - 1] ?? '') ?? message);
      named.add(line);
    }
  }

  /**
   * `section` is the name of the one whose settings the map holds. What a map takes over by `<<`
   * counts less than what it says itself, so it is read first. `taken` are the maps read so far.
   */
  #readMap(document: Yaml.Document, map: Yaml.YAMLMap, section?: string, taken: Set<unknown> = new Set()): void {
    const { isAlias, isMap, isScalar, isSeq } = this.#yaml;
    taken.add(map);
    const isMerge = ({ key }: Yaml.Pair): boolean => isScalar(key) && key.source === '<<';
    for (const { key, value } of map.items.filter(isMerge)) {
      for (const part of isSeq(value) ? value.items : [value]) {
        const node = isAlias(part) ? part.resolve(document) : part;
        if (!isMap(node))
          this.#mistake((key as Yaml.Scalar).range?.[0] ?? 0, '<< must refer to a mapping, such as "<<: *name"');
        else if (!taken.has(node)) this.#readMap(document, node, section, taken);
      }
    }
    for (const pair of map.items) if (!isMerge(pair)) this.#readPair(document, pair, section);
  }

  /** `section` is the name of the one that the pair stands in. */
  #readPair(document: Yaml.Document, { key, value }: Yaml.Pair, section?: string): void {
    const { isAlias, isMap, isScalar } = this.#yaml;
    const offset = isScalar(key) ? (key.range?.[0] ?? 0) : 0;
    const written = isScalar(key) ? (key.source ?? String(key.value)) : String(key);
    const node = isAlias(value) ? value.resolve(document) : value;
    const lower = written.toLowerCase();
    const inner = section === undefined ? lower : `${section}.${lower}`;
    if (Object.hasOwn(sections, inner)) {
      if (isMap(node)) this.#readMap(document, node, inner);
      else if (!this.#isNull(node)) this.#mistake(offset, `${written} must be a mapping of settings`);
      return;
    }
    const label = section === undefined ? written : `${section}.${written}`;
    const name = section === undefined ? lower : nameInSection(section, lower);
    if (!isKnown(name)) this.#mistake(offset, unknownSetting(written, section));
    // As good as not there, to etcd too.
    else if (!this.#isNull(node)) this.#take(name, { node, label, offset });
  }

  #take(name: string, { node, label, offset }: { node: unknown; label: string; offset: number }): void {
    const value = this.#textOf(name, node);
    if (value === undefined) {
      this.#mistake(offset, `${label} must be a string, a number, a boolean or a list of strings`);
      return;
    }
    const place = this.#placeOf(offset);
    const refusal = (reason: string): string =>
      `${place}: invalid value ${JSON.stringify(value)} for ${label}: ${reason}`;
    this.#settings.take({ name, value, written: `${label}=${value}`, refusal, place });
  }

  #placeOf(offset: number): string {
    return `${this.#path}:${Math.max(this.#lines.linePos(offset).line, 1)}`;
  }

  #mistake(offset: number, message: string): void {
    this.#settings.mistakes.add(`${this.#placeOf(offset)}: ${message}`);
  }

  #isNull(node: unknown): boolean {
    return node === null || node === undefined || (this.#yaml.isScalar(node) && node.value === null);
  }

  /** As the flag would be given; text stays as written, even where YAML sees a number in it. */
  #textOf(name: string, node: unknown): string | undefined {
    const { isScalar, isSeq } = this.#yaml;
    if (isSeq(node)) {
      const parts = node.items.map((item) => (isScalar(item) ? sourceOf(item) : undefined));
      return parts.includes(undefined) ? undefined : parts.join(',');
    }
    if (!isScalar(node)) return undefined;
    const field = fieldOf(name);
    const { isDuration, isNumber } = field === undefined ? {} : specOf(field);
    if (typeof node.value === 'boolean' && isBooleanFlag(name)) return String(node.value);
    if (typeof node.value === 'number' && isDuration === true) return `${node.value}ns`;
    if (typeof node.value === 'number' && isNumber === true) return String(node.value);
    return sourceOf(node);
  }
}

/** Names the key that is meant if only its spelling is that of another format. */
function unknownSetting(key: string, section: string | undefined): string {
  const problem = `unknown setting ${JSON.stringify(section === undefined ? key : `${section}.${key}`)}`;
  if (key.startsWith('//')) return `${problem}; comments start with #`;
  const dashed = flagName(key.replaceAll('_', '-'));
  return isKnown(section === undefined ? dashed : nameInSection(section, dashed))
    ? `${problem}; use ${dashed}`
    : problem;
}

function nameInSection(section: string, key: string): string {
  const { prefix, names } = sections[section]!;
  // The whole name of the flag, as much-copied guides have it.
  if (prefix !== '' && key.startsWith(prefix)) return key;
  return Object.hasOwn(names, key) ? names[key]! : `${prefix}${key}`;
}

function sourceOf({ value, source }: { readonly value: unknown; readonly source?: string }): string {
  return typeof value === 'string' ? value : (source ?? String(value));
}
