import { open, type Quorate } from 'quorate';

/**
 * Opens this replica's member of the cluster, or a single member if REPLICAS is not set. Workers and
 * scripts on the same host can call it too, and share that member.
 */
export function openStore(): Promise<Quorate> {
  const storage = { dataDir: 'data', shared: process.platform !== 'win32' };
  const replicas = process.env.REPLICAS?.split(',');
  if (replicas === undefined) return open(storage);
  return open({
    ...storage,
    cluster: {
      join: replicas,
      bootstrapExpect: replicas.length,
      rejoinAfterDataLoss: true,
      listenPeerUrls: ['http://0.0.0.0:2380'],
      peerSecretFile: 'secret/peers',
    },
  });
}
