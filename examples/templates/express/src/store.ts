import { open, type Quorate } from 'quorate';

const replicas = process.env.REPLICAS?.split(',');
/** The name or address at which the other replicas reach this one. Default: the host name. */
const peerHost = process.env.PEER_HOST;

/**
 * Joins the replicas that REPLICAS names, or opens a single member if it is not set. Workers and
 * scripts on the same host can call it too, and share the data directory.
 */
export function openStore(): Promise<Quorate> {
  // The thread keeps a busy event loop from delaying other processes and replicas. It takes about 55 MB.
  const storage = { dataDir: 'data', shared: true, thread: true };
  if (replicas === undefined) return open(storage);
  return open({
    ...storage,
    cluster: {
      join: replicas,
      // Further replicas are spares, and take over from voters that go away.
      voters: 3,
      // With three zones, the voters spread so that any one zone can fail.
      zone: process.env.ZONE,
      listenPeerUrls: ['http://0.0.0.0:2380'],
      ...(peerHost && { initialAdvertisePeerUrls: [`http://${peerHost}:2380`] }),
      peerSecretFile: 'secret/peers',
    },
  });
}

/**
 * Hands this host's seat to a spare replica, if there is one, because its disk may be deleted next.
 * Call it first when the host shuts down: from then on, new replicas do not count on this one.
 */
export async function giveUpSeat(db: Quorate): Promise<void> {
  if (replicas === undefined) return;
  // The timeout must be shorter than the termination grace period.
  await db.leave({ waitForSpare: false, timeoutMs: 25_000 }).catch(console.error);
}
