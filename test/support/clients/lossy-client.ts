/** A client whose transport loses the responses of chosen writes, after the member has sent them. */
import { Client, RpcError } from '@quorate/client';
import { defaultTransport, type OpenChannel } from '@quorate/client/internal';
import { Status } from '@quorate/proto';
import { onTestFinished } from 'vitest';

export interface LossyClient {
  readonly client: Client;
  /** Loses the response or error of the next write. The client notices after `beforeFailure`. */
  loseNext(beforeFailure?: () => Promise<void>): void;
}

/** Creates a client that is closed when the test ends. */
export function lossyClient(endpoints: readonly string[], inner: OpenChannel = defaultTransport({})): LossyClient {
  const losses: (() => Promise<void>)[] = [];
  const transport: OpenChannel = (endpoint) => {
    const channel = inner(endpoint);
    const unary = channel.unary.bind(channel);
    channel.unary = async (path, request, attempt) => {
      const loss = /\/(?:Put|DeleteRange|Txn|LeaseGrant|LeaseRevoke)$/.test(path) ? losses.shift() : undefined;
      const response = unary(path, request, attempt);
      if (loss === undefined) return response;
      await Promise.allSettled([response]);
      await loss();
      throw new RpcError({ status: Status.UNAVAILABLE, details: 'Connection dropped', endpoint: '', sent: true });
    };
    return channel;
  };
  const client = new Client({ endpoints, transport });
  onTestFinished(() => client.close());
  return { client, loseNext: (beforeFailure = async () => {}) => void losses.push(beforeFailure) };
}
