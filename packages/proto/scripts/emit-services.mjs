/** Generates services.ts: a typed method table for each service. */
import protobuf from 'protobufjs';
import { header } from './emit-messages.mjs';
import { fullName, packageFile, typeName } from './field.mjs';

/**
 * Returns the source of services.ts. `metadata` maps each full method name to its metadata and JSON
 * gateway paths. It must list every method of the etcd API.
 */
export function emitServices(files, metadata) {
  const imports = new Map();
  const parts = [];
  for (const file of files) {
    for (const service of file.namespace.nestedArray) {
      if (!(service instanceof protobuf.Service)) continue;
      parts.push(emitService(service, { files, imports, metadata }));
    }
  }
  const lines = [header('the services of all .proto files')];
  for (const [from, names] of imports) lines.push(`import { ${[...names].sort().join(', ')} } from './${from}.ts';`);
  lines.push("import type { MethodInfo } from '../method-info.ts';");
  return [lines.join('\n'), '', parts.join('\n\n'), ''].join('\n');
}

/** Default metadata for peer and standard gRPC methods. `http` lists the JSON gateway paths. */
const internalDefaults = { effect: 'write', access: 'byRequest', hasKeys: false, learnerServes: 'none', http: [] };
const internalPackages = ['peerpb', 'grpc'];
/** Fields required for every method. */
const requiredFields = Object.keys(internalDefaults);

function emitService(service, { files, imports, metadata }) {
  const methods = service.methodsArray.map((method) => {
    const of = (type) => {
      const home = packageFile(type, files);
      if (!imports.has(home)) imports.set(home, new Set());
      imports.get(home).add(typeName(type));
      return typeName(type);
    };
    const name = fullName(method);
    const isInternal = internalPackages.includes(name.split('.')[0]);
    const row = metadata[name] ?? (isInternal ? internalDefaults : {});
    const missing = requiredFields.filter((field) => row[field] === undefined);
    // Only streaming methods may omit a gateway path.
    if (!isInternal && !method.responseStream && row.http?.length === 0) missing.push('http');
    if (missing.length > 0) throw new Error(`proto/methods.json is missing fields for ${name}: ${missing.join(', ')}`);
    return {
      ...row,
      name: method.name,
      key: method.name[0].toLowerCase() + method.name.slice(1),
      request: of(method.resolvedRequestType),
      response: of(method.resolvedResponseType),
      requestStream: method.requestStream === true,
      responseStream: method.responseStream === true,
    };
  });
  const full = fullName(service);
  const variable = `${service.name === service.name.toUpperCase() ? service.name.toLowerCase() : service.name[0].toLowerCase() + service.name.slice(1)}Service`;
  return [
    `/** \`${full}\`. */`,
    `export const ${variable}: {`,
    `  readonly name: '${full}';`,
    '  readonly methods: {',
    ...methods.map(
      (m) => `    readonly ${m.key}: MethodInfo<${m.request}, ${m.response}, ${m.requestStream}, ${m.responseStream}>;`,
    ),
    '  };',
    '} = {',
    `  name: '${full}',`,
    '  methods: {',
    ...methods.flatMap((m) => [
      `    ${m.key}: {`,
      `      name: '${m.name}',`,
      `      path: '/${full}/${m.name}',`,
      `      requestStream: ${m.requestStream},`,
      `      responseStream: ${m.responseStream},`,
      `      request: ${m.request},`,
      `      response: ${m.response},`,
      `      effect: '${m.effect}',`,
      `      access: '${m.access}',`,
      `      hasKeys: ${m.hasKeys},`,
      `      learnerServes: '${m.learnerServes}',`,
      ...(m.parks === true ? ['      parks: true,'] : []),
      ...(m.http.length === 0 ? [] : [`      httpPaths: [${m.http.map((path) => `'${path}'`).join(', ')}],`]),
      '    },',
    ]),
    '  },',
    '};',
  ].join('\n');
}
