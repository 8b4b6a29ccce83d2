/**
 * The errors that end the process: damage, a failing disk, broken invariants; errors that clients
 * get are in `proto/src/errors.ts`. Expected answers (compacted, no space, …) are KvError in
 * package proto; everything here means that going on would risk acknowledged data, so only a
 * program's main catches it, logs it and exits.
 */

/** Variable facts beside a constant message. Values are printed by loggers, so they stay plain. */
export type Facts = Readonly<Record<string, string | number | bigint | boolean | undefined>>;

/** The process must not continue: its state broke one of its own rules. */
export class FatalError extends Error {
  /** @deprecated Use {@link context}. */
  readonly facts: Facts;
  constructor(message: string, facts: Facts = {}, options?: ErrorOptions) {
    super(`${message}${formatFacts(facts)}`, options);
    this.name = 'FatalError';
    this.facts = facts;
  }

  /** Structured details of the error, such as the file and offset. */
  get context(): Facts {
    return this.facts;
  }
}

/** Part of storage an error is about. */
export type StorageSubject = 'wal' | 'backend' | 'snapshot' | 'data-dir';
/** The failed operation. */
export type StorageVerb = 'open' | 'read' | 'write' | 'sync' | 'rename' | 'remove' | 'list' | 'lock' | 'verify';

/**
 * A directory or file cannot be used: "cannot sync wal: EIO …". Nothing is tried again, since a
 * second sync after a failed one proves nothing.
 */
export class StorageError extends FatalError {
  readonly subject: StorageSubject;
  readonly verb: StorageVerb;
  /** The system's name of the error, such as `ENOSPC`, if it has one. */
  readonly code?: string;
  constructor(subject: StorageSubject, verb: StorageVerb, reason: string, facts: Facts = {}, cause?: unknown) {
    super(`cannot ${verb} ${subject}: ${reason}`, facts, cause === undefined ? undefined : { cause });
    this.name = 'StorageError';
    this.subject = subject;
    this.verb = verb;
    const code = (cause as { readonly code?: unknown } | undefined)?.code;
    if (typeof code === 'string') this.code = code;
  }
}

/**
 * The files of a member are damaged, in a way that no crash explains. Nothing on disk was
 * changed.
 */
export class CorruptionError extends StorageError {
  constructor(subject: StorageSubject, reason: string, facts: Facts) {
    super(subject, 'verify', reason, facts);
    this.name = 'CorruptionError';
  }
}

/**
 * Something that only a later version can read: an entry of the log, a stored format. Nothing is
 * damaged, and nothing was changed, so that a version that knows it goes on from here. `what` names
 * it: "a log entry with the unknown field put.9".
 */
export class UnsupportedError extends FatalError {
  constructor(what: string, facts: Facts = {}) {
    super(`written by a later version: ${what}; install a version that knows it`, facts);
    this.name = 'UnsupportedError';
  }
}

function formatFacts(facts: Facts): string {
  const parts: string[] = [];
  for (const [name, value] of Object.entries(facts)) {
    if (value !== undefined) parts.push(`${name}=${value}`);
  }
  return parts.length === 0 ? '' : ` (${parts.join(', ')})`;
}
