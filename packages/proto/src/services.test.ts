import protobuf from 'protobufjs';
import { describe, expect, expectTypeOf, test } from 'vitest';
import {
  type AnyMethod,
  type Codec,
  InternalRaftRequest,
  type PutRequest,
  type PutResponse,
  type RequestOf,
  type ResponseOf,
  type ServiceInfo,
  services,
} from './index.ts';
import { reflection } from './testing/reflection.ts';

const all: readonly ServiceInfo[] = Object.values(services);

function declaredServices(item: protobuf.ReflectionObject): protobuf.Service[] {
  if (item instanceof protobuf.Service) return [item];
  return item instanceof protobuf.Namespace ? item.nestedArray.flatMap(declaredServices) : [];
}

/** Names of the bytes fields in the API that do not hold keys. */
const contents = ['value', 'blob'];

/** Returns whether a message has a key or range end field at any depth. */
function mayHaveKeys({ fields }: Codec<unknown>, seen: Set<unknown> = new Set()): boolean {
  if (seen.has(fields)) return false;
  seen.add(fields);
  return fields.some(
    ({ property, kind, message }) =>
      property === 'key' ||
      property === 'rangeEnd' ||
      (kind === 'bytes' && !contents.includes(property)) ||
      (message !== undefined && mayHaveKeys(message(), seen)),
  );
}

const nameOf = ({ path }: AnyMethod): string => path.slice(path.lastIndexOf('.') + 1);

describe('method metadata', () => {
  const methods = all.flatMap((service) => Object.values(service.methods));
  const api = methods.filter(({ path }) => !/^\/(peerpb|grpc)\./.test(path));

  test('marks every method whose messages contain keys, so that namespaces apply to it', () => {
    const silent = api.filter(
      ({ hasKeys, request, response }) => !hasKeys && [request, response].some((one) => mayHaveKeys(one)),
    );
    // Keys in permissions are not namespaced.
    expect(silent.map(nameOf)).toEqual(['Auth/RoleGet', 'Auth/RoleGrantPermission', 'Auth/RoleRevokePermission']);
  });

  test('uses the key field names that permissions, namespaces and logging rely on', () => {
    const known = [...contents, 'key', 'rangeEnd', 'keys'];
    const bytes = api
      .filter(({ path }) => path.startsWith('/etcdserverpb.'))
      .flatMap(({ request, response }) => [...request.fields, ...response.fields])
      .filter(({ kind, property }) => kind === 'bytes' && !known.includes(property));
    expect(bytes.map(({ property }) => property)).toEqual([]);
  });

  test('allows no writes or linearizable reads on learners', () => {
    const wrong = api.filter(({ effect, hasKeys, learnerServes, request }) => {
      if (learnerServes === 'all') return effect !== 'read' || hasKeys;
      return learnerServes === 'serializable' && !request.fields.some(({ property }) => property === 'serializable');
    });
    expect(wrong.map(nameOf)).toEqual([]);
  });

  test('never marks a method that goes through the log as read-only, which clients would retry', () => {
    const logged = new Set(InternalRaftRequest.fields.map(({ message }) => message?.()));
    const reading = methods.filter(({ effect, request }) => effect === 'read' && logged.has(request));
    expect(reading.map(nameOf)).toEqual(['KV/Range', 'KV/RangeStream']);
  });
});

describe('service tables', () => {
  test('contain every service and method of the .proto files, with message and stream types', () => {
    const declared = declaredServices(reflection).flatMap((service) =>
      service.methodsArray.map((method) => ({
        path: `/${service.fullName.slice(1)}/${method.name}`,
        request: method.resolvedRequestType?.fullName.slice(1),
        response: method.resolvedResponseType?.fullName.slice(1),
        requestStream: method.requestStream ?? false,
        responseStream: method.responseStream ?? false,
      })),
    );
    const described = all.flatMap(({ methods }) =>
      Object.values(methods).map(({ path, request, response, requestStream, responseStream }) => {
        return { path, request: request.name, response: response.name, requestStream, responseStream };
      }),
    );
    const byPath = (a: { path: string }, b: { path: string }): number => (a.path < b.path ? -1 : 1);
    expect(described.sort(byPath)).toEqual(declared.sort(byPath));
  });

  test('key each method by its name in lower camel case', () => {
    for (const { name, methods } of all) {
      for (const [key, method] of Object.entries(methods)) {
        expect(method.path).toBe(`/${name}/${method.name}`);
        expect(key).toBe(method.name[0]!.toLowerCase() + method.name.slice(1));
      }
    }
  });

  test('preserve request and response types', () => {
    const { put } = services.kv.methods;
    expectTypeOf<RequestOf<typeof put>>().toEqualTypeOf<PutRequest>();
    expectTypeOf<ResponseOf<typeof put>>().toEqualTypeOf<PutResponse>();
    expectTypeOf(services.watch.methods.watch.requestStream).toEqualTypeOf<true>();
    expectTypeOf(put.responseStream).toEqualTypeOf<false>();
    expect(put.path).toBe('/etcdserverpb.KV/Put');
  });
});
