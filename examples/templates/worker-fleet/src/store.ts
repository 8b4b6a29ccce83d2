import { open, type Quorate } from 'quorate';

/**
 * Joins the replicas that REPLICAS names, or opens a single member if it is not set. Workers and
 * scripts on the same host can call it too, and share the data directory.
 */
export function openStore(): Promise<Quorate> {
  const storage = { dataDir: 'data', shared: process.platform !== 'win32' };
  const replicas = process.env.REPLICAS?.split(',');
  if (replicas === undefined) return open(storage);
  return open({
    ...storage,
    cluster: {
      join: replicas,
      // Further replicas are clients, and take over from voters that go away.
      voters: 3,
      listenPeerUrls: ['http://0.0.0.0:2380'],
      peerSecretFile: 'secret/peers',
    },
  });
}
