/** Test servers on @grpc/grpc-js that exchange raw encoded messages. */
import { Server, ServerCredentials, type sendUnaryData } from '@grpc/grpc-js';
import { RangeResponse, services } from '@quorate/proto';

type Step = `${'request' | 'response'}${'Serialize' | 'Deserialize'}`;

const asIs = (bytes: Buffer): Buffer => bytes;

/** Serializers for a method definition that pass bytes through unchanged. */
export const rawCodec: Readonly<Record<Step, typeof asIs>> = {
  requestSerialize: asIs,
  requestDeserialize: asIs,
  responseSerialize: asIs,
  responseDeserialize: asIs,
};

/** Binds the server and resolves with its port. */
export function bind(
  server: Server,
  address = '127.0.0.1:0',
  credentials: ServerCredentials = ServerCredentials.createInsecure(),
): Promise<number> {
  return new Promise((resolve, reject) => {
    server.bindAsync(address, credentials, (error, port) => (error === null ? resolve(port) : reject(error)));
  });
}

/** Starts a server that returns `response` for every range request. */
export async function startRangeServer(
  response: Partial<RangeResponse> = {},
): Promise<{ server: Server; port: number }> {
  const encoded = RangeResponse.encode(RangeResponse.create(response));
  const server = new Server();
  const { path } = services.kv.methods.range;
  server.addService(
    { range: { path, requestStream: false, responseStream: false, ...rawCodec } },
    { range: (_call: unknown, reply: sendUnaryData<Buffer>) => reply(null, encoded) },
  );
  return { server, port: await bind(server) };
}
