/** The client calls that a backup uses. Every etcd version supports them. */
import type { Client } from '@quorate/client';

export interface SourceCluster {
  readonly endpoints: readonly string[];
  readonly kv: Pick<Client['kv'], 'get'>;
  readonly lease: Pick<Client['lease'], 'timeToLive'>;
  readonly maintenance: Pick<Client['maintenance'], 'snapshot'>;
  readonly watch: Client['watch'];
}
