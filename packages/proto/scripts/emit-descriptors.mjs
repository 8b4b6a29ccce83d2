/**
 * Generates descriptors.ts: the .proto files as FileDescriptorProto messages, for gRPC server
 * reflection.
 */
import protobuf from 'protobufjs';
import descriptor from 'protobufjs/ext/descriptor.js';
import { header } from './emit-messages.mjs';

/** Returns the source of descriptors.ts. `files` must be in dependency order. */
export function emitDescriptors(files) {
  const entries = files.flatMap((file) => {
    const bytes = descriptor.FileDescriptorProto.encode(describeFile(file)).finish();
    return [
      '  {',
      `    name: '${file.proto}',`,
      `    package: '${file.namespace.fullName.slice(1)}',`,
      `    declares: [${file.namespace.nestedArray.map(({ name }) => `'${name}'`).join(', ')}],`,
      `    imports: [${file.imports.map((name) => `'${name}'`).join(', ')}],`,
      `    base64: '${Buffer.from(bytes).toString('base64')}',`,
      '  },',
    ];
  });
  return [
    header('the public .proto files'),
    "import type { FileDescriptor } from '../method-info.ts';",
    '',
    '/** Imports come before importers. */',
    'export const fileDescriptors: readonly FileDescriptor[] = [',
    ...entries,
    '];',
    '',
  ].join('\n');
}

function describeFile({ proto, imports, namespace }) {
  const of = (kind) => namespace.nestedArray.filter((item) => item instanceof kind);
  return {
    name: proto,
    package: namespace.fullName.slice(1),
    dependency: imports,
    messageType: of(protobuf.Type).map(describeType),
    enumType: of(protobuf.Enum).map((item) => item.toDescriptor('proto3')),
    service: of(protobuf.Service).map(describeService),
    syntax: 'proto3',
  };
}

/** Describes a type with fully qualified field types, because protobufjs emits relative names. */
function describeType(type) {
  const described = type.toDescriptor('proto3');
  for (const [i, field] of type.fieldsArray.entries()) {
    if (field.resolvedType !== null) described.field[i].typeName = field.resolvedType.fullName;
  }
  described.nestedType = type.nestedArray.filter((item) => item instanceof protobuf.Type).map(describeType);
  return described;
}

function describeService(service) {
  const described = service.toDescriptor('proto3');
  for (const [i, method] of service.methodsArray.entries()) {
    described.method[i].inputType = method.resolvedRequestType.fullName;
    described.method[i].outputType = method.resolvedResponseType.fullName;
  }
  return described;
}
