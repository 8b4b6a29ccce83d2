/**
 * Describes a protobuf field for the templates: its names, its TypeScript type, and how to read,
 * write and size it. Also decides which 64-bit fields are bigints.
 */
import protobuf from 'protobufjs';

/**
 * 64-bit id fields, which are decoded exactly as bigints. All other 64-bit fields are clamped to
 * safe integers.
 */
const idFields = new Set([
  'cluster_id',
  'member_id',
  'memberID',
  'ID',
  'lease',
  'targetID',
  'watch_id',
  'node_id',
  'to',
  'from',
  'vote',
  'voters',
  'learners',
  'voters_outgoing',
  'learners_next',
  'leader',
  'incarnation',
  'seen',
  'serving',
  'responder',
  'startup_id',
  'removed_ids',
  'id',
  'proposer',
]);
/** Fields named `id` that hold small counters and are decoded as numbers. */
const notIds = new Set(['internalpb.RequestHeader.id', 'raftpb.ConfChange.id']);
/** Ids that can be negative: -1 means "no watcher". All other ids are unsigned. */
const signedIds = new Set(['watch_id']);

/** Non-secret string fields whose value usually repeats in consecutive messages. */
const repeatedNames = new Set(['internalpb.RequestHeader.username']);

const scalarKinds = new Set(['bool', 'bytes', 'int32', 'int64', 'string', 'uint32', 'uint64']);
const packable = new Set(['bool', 'enum', 'int32', 'int64', 'uint32', 'uint64']);

/** Returns the TypeScript name of a type. Nested types are prefixed with their parent's name. */
export function typeName(item) {
  return item.parent instanceof protobuf.Type ? typeName(item.parent) + item.name : item.name;
}

/** Returns the TypeScript property name: `range_end` becomes `rangeEnd`, and `ID` becomes `id`. */
function propertyName(name) {
  return name === name.toUpperCase() ? name.toLowerCase() : jsonName(name);
}

/** Returns the proto3 JSON name, which is the field name in lower camel case. */
function jsonName(name) {
  return name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
}

/** Returns the fully qualified protobuf name without the leading dot. */
export function fullName(item) {
  return item.fullName.slice(1);
}

/** Returns the name of the generated file that contains a type. */
export function packageFile(item, files) {
  return files.find(({ namespace }) => item.fullName.startsWith(`${namespace.fullName}.`)).out;
}

/**
 * Returns the description of a field that the templates use. Throws for unsupported field types.
 */
export function describe(field, context) {
  if (field.map) throw new Error(`cannot generate ${field.fullName}: maps are not supported`);
  if (field.options?.proto3_optional) {
    throw new Error(`cannot generate ${field.fullName}: use a single-field oneof instead of optional`);
  }
  const resolved = field.resolvedType;
  const kind = resolved instanceof protobuf.Enum ? 'enum' : resolved instanceof protobuf.Type ? 'message' : field.type;
  if (resolved === null && !scalarKinds.has(kind)) throw new Error(`cannot generate ${field.fullName}: ${kind}`);
  const wide = kind === 'int64' || kind === 'uint64';
  const exact = wide && idFields.has(field.name) && !notIds.has(fullName(field));
  const info = {
    name: field.name,
    json: jsonName(field.name),
    property: propertyName(field.name),
    number: field.id,
    kind,
    isRepeatedName: repeatedNames.has(fullName(field)),
    repeated: field.repeated,
    packed: field.repeated && packable.has(kind),
    oneof: field.partOf?.name,
    siblings:
      field.partOf?.fieldsArray.filter((other) => other !== field).map((other) => propertyName(other.name)) ?? [],
    bigint: exact ? (signedIds.has(field.name) ? 'signed' : 'unsigned') : undefined,
    target: resolved === null ? undefined : typeName(resolved),
    comment: field.comment,
  };
  if (info.target !== undefined) {
    const home = packageFile(resolved, context.files);
    if (home !== context.file.out) context.use(`./${home}.ts`, info.target);
  }
  return info;
}

/** Returns the default value of a scalar field and the code that reads, writes and sizes it. */
export function scalar(field, context) {
  const wire = (name) => {
    context.use('../wire.ts', name);
    return name;
  };
  switch (field.kind) {
    case 'bool':
      return {
        type: 'boolean',
        zero: 'false',
        set: (x) => x,
        read: 'bool()',
        write: (x) => `byte(${x} ? 1 : 0)`,
        size: () => '1',
      };
    case 'bytes':
      return {
        type: 'Buffer',
        // Imported lazily: a file with only repeated bytes fields does not use this default.
        get zero() {
          return wire('emptyBytes');
        },
        set: (x) => `${x}.length !== 0`,
        read: 'bytes()',
        write: (x) => `bytes(${x})`,
        size: (x) => `${wire('sizeDelimited')}(${x}.length)`,
      };
    case 'string':
      return {
        type: 'string',
        zero: "''",
        set: (x) => `${x} !== ''`,
        read: field.isRepeatedName ? 'name()' : 'string()',
        write: (x) => `string(${x})`,
        size: (x) => `${wire('sizeString')}(${x})`,
      };
    case 'enum':
    case 'int32':
      return number('int32()', 'int32', (x) => `${wire('sizeInt32')}(${x})`);
    case 'uint32':
      return number('uint32()', 'uint32', (x) => `${wire('sizeUint32')}(${x})`);
    default:
      if (field.bigint === undefined) return number(`${field.kind}()`, 'int64', (x) => `${wire('sizeInt64')}(${x})`);
      return {
        type: 'bigint',
        zero: '0n',
        set: (x) => `${x} !== 0n`,
        read: field.bigint === 'signed' ? 'bigint()' : 'biguint()',
        write: (x) => `bigint(${x})`,
        size: (x) => `${wire('sizeBigint')}(${x})`,
      };
  }
}

function number(read, write, size) {
  return { type: 'number', zero: '0', set: (x) => `${x} !== 0`, read, write: (x) => `${write}(${x})`, size };
}
