import { once } from 'node:events';
import { ServerReflectionRequest, ServerReflectionResponse, services } from '@quorate/proto';
import protobuf from 'protobufjs';
import descriptor from 'protobufjs/ext/descriptor.js';
import { afterEach, expect, test } from 'vitest';
import { reflectionMethods } from './reflection.ts';
import { serviceHandlers } from './service-table.ts';
import { Served } from './testing/served.ts';

let served: Served;
afterEach(() => served.close());

/** Sends requests sequentially on one stream, as reflection clients do. */
async function send(
  version: string,
  requests: readonly Partial<ServerReflectionRequest>[],
): Promise<ServerReflectionResponse[]> {
  const methods = serviceHandlers(services.kv, { put: () => {} });
  served = await Served.open([...methods, ...reflectionMethods(methods)]);
  const { encode, create } = ServerReflectionRequest;
  const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
  const stream = served.client().makeBidiStreamRequest(path, encode, ServerReflectionResponse.decode);
  const responses: ServerReflectionResponse[] = [];
  for (const request of requests) {
    stream.write(create(request));
    responses.push((await once(stream, 'data'))[0]);
  }
  stream.end();
  await once(stream, 'end');
  return responses;
}

test.each(['v1', 'v1alpha'])('%s lists the services and describes them well enough to call them', async (version) => {
  const [list, kv, member, file, none] = await send(version, [
    { host: 'a', listServices: '' },
    { fileContainingSymbol: 'etcdserverpb.KV.Put' },
    { fileContainingSymbol: 'grpc.reflection.v1.ServerReflection' },
    { fileByFilename: 'kv.proto' },
    { fileContainingSymbol: 'etcdserverpb.K' },
  ]);
  expect(list).toMatchObject({ validHost: 'a', originalRequest: { listServices: '' } });
  expect(list?.listServicesResponse?.service.map(({ name }) => name)).toEqual([
    'etcdserverpb.KV',
    'grpc.reflection.v1.ServerReflection',
  ]);
  expect(none?.errorResponse).toMatchObject({ errorCode: 5 });
  const files = kv!.fileDescriptorResponse!.fileDescriptorProto;
  expect(files[1]).toEqual(file?.fileDescriptorResponse?.fileDescriptorProto[0]);
  expect(member?.fileDescriptorResponse?.fileDescriptorProto).toHaveLength(1);
  const set = { file: files.map((bytes) => descriptor.FileDescriptorProto.decode(bytes)) };
  const root = (protobuf.Root as unknown as { fromDescriptor(set: unknown): protobuf.Root }).fromDescriptor(set);
  const put = root.resolveAll().lookupService('etcdserverpb.KV').methods['Put'];
  expect(put?.resolvedRequestType?.fields['prevKv']).toMatchObject({ type: 'bool', id: 4 });
  expect(root.lookupType('etcdserverpb.RangeResponse').fields['kvs']?.resolvedType?.fullName).toBe('.mvccpb.KeyValue');
});
