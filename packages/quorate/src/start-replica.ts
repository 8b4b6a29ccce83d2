/** Selects the kind of replica that the options of `open` describe. */
import type { Replica } from '@quorate/server';
import { EmbeddedMember, type ReplicaContext } from './embedded-member.ts';
import type { OpenOptions } from './options.ts';

/**
 * Starts the replica of a locked directory. A handle calls an EmbeddedMember directly, and any
 * other replica through its channel.
 */
export function startReplica(options: OpenOptions, context: ReplicaContext): Promise<Replica> {
  return EmbeddedMember.start(options, context);
}
