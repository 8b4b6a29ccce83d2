/** The confirmed actions on a schedule. */
import type { Action } from '../components/action.tsx';
import type { QueueLocation } from '../keys/queues.ts';
import { removeSchedule, requestRun } from '../keys/schedule-changes.ts';

export function runNow(queue: QueueLocation, isPaused: boolean): Action {
  const note = isPaused ? ' The schedule is paused, so the run waits until you resume it.' : '';
  return {
    title: 'Run schedule now',
    verb: 'Run now',
    effect: () => (
      <p>One of the schedule's processes starts an additional run. The scheduled times do not change.{note}</p>
    ),
    run: async () => {
      await requestRun(queue);
      return `Enqueued a run.${note}`;
    },
  };
}

export function scheduleRemoval(queue: QueueLocation): Action {
  return {
    title: 'Remove schedule',
    verb: 'Remove schedule',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes the schedule with its last outcome and any unfinished run. If a process declares it again, it does
        not make up for missed times.
      </p>
    ),
    run: async () => {
      await removeSchedule(queue);
      return 'Removed the schedule.';
    },
  };
}
