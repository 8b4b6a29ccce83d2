/** `StandbyGroup`: active/standby failover for a function. */
import type { Space } from '@quorate/client';
import { callListener, errorText, parseOptions, warn } from '@quorate/client/internal';
import type { ActiveRole, HeldRole } from './held-role.ts';
import { StandbyMember } from './member.ts';
import { parseMemberOptions, type StandbyMemberEvents, type StandbyMemberOptions } from './member-options.ts';

/** Runs a function on the active member of a standby group. */
export class StandbyGroup {
  readonly #space: Space;
  readonly #group: string;
  readonly #options: StandbyMemberOptions & StandbyMemberEvents;

  /** Throws TypeError for an invalid option. */
  constructor(space: Space, group: string, options: StandbyMemberOptions & StandbyMemberEvents) {
    this.#space = space;
    this.#group = group;
    this.#options = parseMemberOptions(options);
  }

  /**
   * Runs `body` each time this member becomes active, and resolves to its result if it returns
   * while the member is still active. If `body` throws, the error goes to `onProblem` or becomes a
   * process warning, the role fails over, and this member backs off before it is eligible again.
   *
   * Once `body` has returned, rejects with the reason of `signal` if that was aborted, or with
   * ClosedError if the client or embedded member was closed. Neither is reported as an unhandled
   * rejection, so awaiting the result is optional.
   */
  run<Result>(
    body: (role: ActiveRole) => Result | Promise<Result>,
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<Result> {
    if (typeof body !== 'function') return Promise.reject(new TypeError('run() requires a function'));
    try {
      const result = this.#run(body, parseOptions('run', options, { signal: 'signal' }).signal);
      // It rejects only when the application asks it to stop, which is not an unhandled error.
      result.catch(() => undefined);
      return result;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #run<Result>(
    body: (role: ActiveRole) => Result | Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    signal?.throwIfAborted();
    const member = new StandbyMember(this.#space, this.#group, this.#options);
    const leave = (): void => void member.close();
    signal?.addEventListener('abort', leave, { once: true });
    try {
      for (;;) {
        const role = await member.acquire({ signal });
        const outcome = await this.#attempt(body, role);
        if (outcome !== undefined) return outcome.result;
      }
    } finally {
      signal?.removeEventListener('abort', leave);
      await member.close();
    }
  }

  /** Returns undefined if `body` must run again, because it failed or was told to stop. */
  async #attempt<Result>(
    body: (role: ActiveRole) => Result | Promise<Result>,
    role: HeldRole,
  ): Promise<{ readonly result: Result } | undefined> {
    // A function that waits for the abort event would miss one that has already fired.
    if (role.signal.aborted) {
      await role.release();
      return undefined;
    }
    try {
      const result = await body(role);
      const isDone = !role.signal.aborted;
      await role.release();
      return isDone ? { result } : undefined;
    } catch (error) {
      // Throwing after the abort signal is not a failure.
      if (role.signal.aborted) {
        await role.release();
      } else {
        const { onProblem, name } = this.#options;
        if (onProblem === undefined) warn(`${name} failed in the standby group ${this.#group}: ${errorText(error)}`);
        callListener(onProblem, error instanceof Error ? error : new Error(String(error)));
        await role.release({ failed: errorText(error) });
      }
      return undefined;
    }
  }
}
