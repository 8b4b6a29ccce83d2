/** Opens HTTP/2 channels to peer ports, with the peer certificate and secret. */
import { type Channel, Http2Channel, parseEndpoint } from '@quorate/client/internal';
import { connectH2, h2Limits } from '@quorate/rpc';
import { TlsDialer } from '@quorate/rpc/tls';
import { type GrpcPeerTransportOptions, PeerSecrets, peerConnectOptions } from '@quorate/server';
import type { OpenPeerChannel } from './peer-target.ts';

/** Shorter than between members, because calls wait on a dead connection until this detects it. */
export const fleetKeepalive = { intervalMs: 1_000, timeoutMs: 3_000 };
/** Responses can be as large as gRPC allows. */
const receiveBytesMax = 2 ** 31 - 1;
/** A caller does not limit the memory of responses that it has requested. */
const limits = { ...h2Limits, heldBytesMax: Number.POSITIVE_INFINITY };

/** Throws TlsError or StartError if a certificate or secret file is unusable. */
export function peerChannels({
  clock,
  logger,
  tls,
  secret,
}: Pick<GrpcPeerTransportOptions, 'clock' | 'logger' | 'tls' | 'secret'>): OpenPeerChannel {
  const dependencies = {
    clock,
    logger,
    tls: tls && new TlsDialer(tls, logger),
    secrets: secret && new PeerSecrets(secret, logger),
  };
  return ({ id, url }): Channel =>
    new Http2Channel(parseEndpoint(url), {
      clock,
      keepalive: fleetKeepalive,
      connect: (events) =>
        connectH2({ ...peerConnectOptions(url, dependencies, id), receiveBytesMax, ...events }, limits),
      explain: (reason) => reason,
    });
}
