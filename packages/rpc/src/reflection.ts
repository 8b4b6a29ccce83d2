/**
 * gRPC server reflection, which lets tools such as grpcurl and Postman discover services without
 * .proto files. The v1alpha service has the same messages and is served too. It is not listed,
 * because tools look up each listed service and no file declares it.
 */
import {
  type FileDescriptor,
  fileDescriptors,
  type ServerReflectionRequest,
  ServerReflectionResponse,
  Status,
  services,
} from '@quorate/proto';
import type { ServiceMethod } from './service.ts';
import { serviceHandlers, splitPath } from './service-table.ts';

/** Returns the reflection methods for a server that serves `methods`. */
export function reflectionMethods(methods: readonly ServiceMethod[]): ServiceMethod[] {
  const own = serviceHandlers(services.reflection, {
    serverReflectionInfo: (requests, _call, stream) => {
      requests.onMessage((request) => {
        const response = responseTo(request, names);
        stream.send(
          ServerReflectionResponse.create({ validHost: request.host, originalRequest: request, ...response }),
        );
      });
      requests.onEnd(() => stream.end());
    },
  });
  const names = [...new Set([...methods, ...own].map(({ path }) => splitPath(path)!.service))].sort();
  return own.flatMap((method) => [method, { ...method, path: method.path.replace('.v1.', '.v1alpha.') }]);
}

function responseTo(request: ServerReflectionRequest, names: readonly string[]): Partial<ServerReflectionResponse> {
  const { fileByFilename, fileContainingSymbol, allExtensionNumbersOfType, listServices } = request;
  if (listServices !== undefined) return { listServicesResponse: { service: names.map((name) => ({ name })) } };
  if (fileByFilename !== undefined) return filesOf(fileDescriptors.find(({ name }) => name === fileByFilename));
  if (fileContainingSymbol !== undefined) return filesOf(fileWith(fileContainingSymbol));
  if (allExtensionNumbersOfType !== undefined && fileWith(allExtensionNumbersOfType) !== undefined) {
    return { allExtensionNumbersResponse: { baseTypeName: allExtensionNumbersOfType, extensionNumber: [] } };
  }
  return filesOf(undefined);
}

/** Returns the file that declares a symbol, or the service or message that contains it. */
function fileWith(symbol: string): FileDescriptor | undefined {
  return fileDescriptors.find((file) =>
    file.declares.some((name) => `${symbol}.`.startsWith(`${file.package}.${name}.`)),
  );
}

/** Returns a file together with its imports, so that clients need not request them. */
function filesOf(file: FileDescriptor | undefined): Partial<ServerReflectionResponse> {
  if (file === undefined) return { errorResponse: { errorCode: Status.NOT_FOUND, errorMessage: 'not found' } };
  const all = [file, ...fileDescriptors.filter(({ name }) => file.imports.includes(name))];
  return { fileDescriptorResponse: { fileDescriptorProto: all.map(({ base64 }) => Buffer.from(base64, 'base64')) } };
}
