/** Bugs in the client, recipes, fleets, shared directories and standby groups. They were known during tuning. */
import type { PlantedBug } from '../planted-bug.ts';

const origin = 'a reading of the source';
export const bugs: readonly PlantedBug[] = [
  {
    id: 'write-retry-new-id-on-other-endpoint',
    kind: 'safety',
    origin,
    fault:
      'A write with an unknown outcome keeps its request ID only on the same endpoint, so a retry on another endpoint applies it twice.',
    file: 'packages/client/src/calls/retriable-write.ts',
    from: '    if (this.unknownOutcome !== undefined) {\n      this.id = {',
    to: '    if (this.unknownOutcome !== undefined && session === this.session) {\n      this.id = {',
  },
  {
    id: 'watch-resume-skips-backlog',
    kind: 'safety',
    origin,
    fault:
      'Every create response advances the resume revision to its header, so a watch that is interrupted while it catches up loses its backlog.',
    file: 'packages/client/src/watches/watch-state.ts',
    from: '    if (this.#nextRevision === 0) this.#nextRevision = known.revision + 1;',
    to: '    this.#moveTo(known.revision + 1);',
  },
  {
    id: 'lock-orphan-key-reused',
    kind: 'safety',
    origin,
    fault:
      'A lease is not retired after a write with an unknown outcome, so a later lock reuses the orphaned key and the sweep deletes it while the lock is held.',
    file: 'packages/client/src/locks/lock-lease.ts',
    from: '    this.retire();\n    if (this.#orphans.push(key) === 1)',
    to: '    if (this.#orphans.push(key) === 1)',
  },
  {
    id: 'queue-departure-during-recovery-lost',
    kind: 'liveness',
    origin,
    fault:
      'The departure flag is cleared after the recovery scan instead of before it, so the jobs of a worker that expires during a scan stay active.',
    file: 'packages/recipes/src/queue/recovery.ts',
    from: '      this.#hasDepartures = false;\n      await this.#whenSpaceAllows(() => this.#recoverActive(signal), signal);',
    to: '      await this.#whenSpaceAllows(() => this.#recoverActive(signal), signal);\n      this.#hasDepartures = false;',
  },
  {
    id: 'scheduler-registration-forgets-run',
    kind: 'safety',
    origin,
    fault: 'Registering a changed expression drops the ID of the unfinished run, so the next run overlaps it.',
    file: 'packages/recipes/src/scheduler/planner.ts',
    from: 'record: { ...this.#record(doneMs), job: last.job } };',
    to: 'record: this.#record(doneMs) };',
  },
  {
    id: 'cache-change-during-lookup-ignored',
    kind: 'safety',
    origin,
    fault:
      'A change to a key without a local copy is not recorded for lookups in flight, so a delayed read caches a value that was already replaced.',
    file: 'packages/recipes/src/cache/local-copies.ts',
    from: '    const finds = this.#finds.get(key);\n    if (finds !== undefined) finds.changedAt = Math.max(finds.changedAt, revision);\n    const copy = this.#copies.get(key);\n    if (copy === undefined || copy.revision >= revision) return;\n',
    to: '    const copy = this.#copies.get(key);\n    if (copy === undefined || copy.revision >= revision) return;\n    const finds = this.#finds.get(key);\n    if (finds !== undefined) finds.changedAt = Math.max(finds.changedAt, revision);\n',
  },
  {
    id: 'fleet-bootstrap-ignores-spares',
    kind: 'safety',
    origin,
    fault:
      'An empty replica checks only its own cluster ID before it bootstraps, so new replicas that reach only a spare start a second, empty cluster.',
    file: 'packages/formation/src/discover.ts',
    from: '    const client = [own, ...others].find(({ clusterId }) => clusterId !== 0n);',
    to: '    const client = own.clusterId === 0n ? undefined : own;',
  },
  {
    id: 'fleet-lineage-lost-after-full-replacement',
    kind: 'liveness',
    origin,
    fault:
      'A cluster recognizes a replica only if one of its known members remains, so a spare that missed the replacement of all voters is rejected as foreign forever.',
    file: 'packages/formation/src/lineage.ts',
    from: '  const removed = known.members.filter(({ id }) => wasRemoved(id));',
    to: '  const removed = known.members.filter(({ id }) => wasRemoved(id) && remaining.length > 0);',
  },
  {
    id: 'fleet-streams-stay-on-dropped-voter',
    kind: 'liveness',
    origin,
    fault:
      'Calls in flight are left to drain when their voter stops serving, so the watches of a spare stall on a voter that is partitioned from the cluster.',
    file: 'packages/fleet/src/voter-channel.ts',
    from: "      const error = unavailable('the voter no longer serves calls', connection.target.url, true);\n      for (const call of [...connection.calls]) call.abort(error);\n",
    to: '',
  },
  {
    id: 'shared-lock-released-while-closing',
    kind: 'safety',
    origin,
    fault:
      'The owner releases the directory lock concurrently with closing its replica, so the next owner starts a member while the old one still uses the files and ports.',
    file: 'packages/quorate/src/replicas/shared-replica.ts',
    from: '    await this.#owned?.close();\n    if (!this.#options.broken.aborted) await this.#lock?.release();',
    to: '    await Promise.all([this.#owned?.close(), this.#options.broken.aborted ? undefined : this.#lock?.release()]);',
  },
  {
    id: 'shared-leave-overwritten-by-new-owner',
    kind: 'safety',
    origin,
    fault:
      'An attached process overwrites its leaving flag with that of the owner, so a host forgets leave() when a newly started process wins a takeover.',
    file: 'packages/quorate/src/replicas/shared-replica.ts',
    from: '        this.#isLeaving ||= isLeaving;',
    to: '        this.#isLeaving = isLeaving;',
  },
  {
    id: 'shared-closing-owner-fails-streams',
    kind: 'liveness',
    origin,
    fault:
      'The forwarder reports local failures as UNKNOWN instead of UNAVAILABLE, so the watches of attached processes fail permanently when the owner closes gracefully.',
    file: 'packages/server/src/services/forwarder.ts',
    from: '  return new StatusError(Status.UNAVAILABLE, error instanceof Error ? error.message : String(error));',
    to: '  return new StatusError(Status.UNKNOWN, error instanceof Error ? error.message : String(error));',
  },
  {
    id: 'standby-late-release-ends-successor',
    kind: 'safety',
    origin,
    fault:
      'The release of a role accepts any revision from its token on, so a late release deletes the role of the successor and lets a standby start without a grace period.',
    file: 'packages/standby/src/transactions.ts',
    from: "    compare: [compare.modRevision(keys.last(slot), '=', last.token)],",
    to: "    compare: [compare.modRevision(keys.last(slot), '>', last.token - 1)],",
  },
  {
    id: 'standby-deadline-ignores-next-lease',
    kind: 'safety',
    origin,
    fault:
      'During a change of the failover delay, the deadline ignores the new lease, so a partitioned holder is still running when its shorter lease expires.',
    file: 'packages/standby/src/registration.ts',
    from: '    return Math.min(this.#lease.deadlineMs, this.#nextLease?.deadlineMs ?? Number.POSITIVE_INFINITY);',
    to: '    return this.#lease.deadlineMs;',
  },
  {
    id: 'standby-heartbeat-never-recreated',
    kind: 'liveness',
    origin,
    fault:
      'The heartbeat ignores a failed comparison and only renews its lease, so a member whose heartbeat key is missing stays ineligible forever.',
    file: 'packages/standby/src/heartbeat.ts',
    from: '      const { succeeded } = await kv.txn({ compare: [isThere], success: [known] }, call);\n      if (succeeded) {\n        await lease.keepAliveOnce(this.#lease, call);\n        return;\n      }\n',
    to: '      await kv.txn({ compare: [isThere], success: [known] }, call);\n      await lease.keepAliveOnce(this.#lease, call);\n      return;\n',
  },
];
