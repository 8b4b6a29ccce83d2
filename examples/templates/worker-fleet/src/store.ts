import { open, type Quorate } from 'quorate';

/** Opens this replica's member of the cluster, or a single member if REPLICAS is not set. */
export function openStore(): Promise<Quorate> {
  const replicas = process.env.REPLICAS?.split(',');
  if (replicas === undefined) return open({ dataDir: 'data' });
  return open({
    dataDir: 'data',
    cluster: {
      join: replicas,
      bootstrapExpect: replicas.length,
      rejoinAfterDataLoss: true,
      listenPeerUrls: ['http://0.0.0.0:2380'],
      peerSecretFile: 'secret/peers',
    },
  });
}
