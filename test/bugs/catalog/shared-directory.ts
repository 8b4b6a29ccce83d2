/** Bugs in data directories that several processes share. */
import type { Bug } from '../bug.ts';

export const sharedDirectory: readonly Bug[] = [
  {
    id: 'shared-lock-released-while-closing',
    violates: 'safety',
    fault:
      'The owner releases the directory lock concurrently with closing its replica, so the next owner starts a member while the old one still uses the files and ports.',
    file: 'packages/quorate/src/replicas/shared-replica.ts',
    from: '    await this.#owned?.close();\n    if (!this.#options.broken.aborted) await this.#lock?.release();',
    to: '    await Promise.all([this.#owned?.close(), this.#options.broken.aborted ? undefined : this.#lock?.release()]);',
  },
  {
    id: 'shared-leave-overwritten-by-new-owner',
    violates: 'safety',
    fault:
      'An attached process overwrites its leaving flag with that of the owner, so a host forgets leave() when a newly started process wins a takeover.',
    file: 'packages/quorate/src/replicas/shared-replica.ts',
    from: '        this.#isLeaving ||= isLeaving;',
    to: '        this.#isLeaving = isLeaving;',
  },
  {
    id: 'shared-closing-owner-fails-streams',
    violates: 'liveness',
    fault:
      'The forwarder reports local failures as UNKNOWN instead of UNAVAILABLE, so the watches of attached processes fail permanently when the owner closes gracefully.',
    file: 'packages/server/src/services/forwarder.ts',
    from: '  return new StatusError(Status.UNAVAILABLE, error instanceof Error ? error.message : String(error));',
    to: '  return new StatusError(Status.UNKNOWN, error instanceof Error ? error.message : String(error));',
  },
];
