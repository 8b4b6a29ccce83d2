/** The confirmed actions on a queue and its jobs. */
import type { Action } from '../components/action.tsx';
import { Text } from '../components/text.tsx';
import {
  cancelJob,
  pauseQueue,
  type RemovableState,
  removeDeadJob,
  removeJobs,
  resumeQueue,
  retryDeadJob,
  retryDeadJobs,
} from '../keys/queue-changes.ts';
import type { JobRecord, ListedJob, QueueLocation } from '../keys/queues.ts';
import { count, counted } from '../text/format.ts';

export function pause(queue: QueueLocation): Action {
  return {
    title: 'Pause queue',
    verb: 'Pause',
    effect: () => <p>Workers stop claiming jobs. Running jobs finish, and jobs can still be added.</p>,
    run: async () => {
      await pauseQueue(queue);
      return 'Paused the queue.';
    },
  };
}

export function resumption(queue: QueueLocation): Action {
  return {
    title: 'Resume queue',
    verb: 'Resume',
    effect: () => <p>Workers start claiming jobs again.</p>,
    run: async () => {
      await resumeQueue(queue);
      return 'Resumed the queue.';
    },
  };
}

export function retryAll(queue: QueueLocation, total: number): Action {
  return {
    title: 'Retry all dead jobs',
    verb: 'Retry all',
    effect: () => (
      <p>This makes all dead jobs ready to run again, with all attempts reset. The last count was {count(total)}.</p>
    ),
    run: async (_, progress) => {
      const { retried, skipped } = await retryDeadJobs(queue, (done) => progress(`Retried ${count(done)}…`));
      const note = skipped > 0 ? ` Skipped ${counted(skipped, 'invalid or changed record')}.` : '';
      return `Retried ${counted(retried, 'job')}.${note}`;
    },
  };
}

export function removalOfAll(queue: QueueLocation, state: RemovableState, total: number): Action {
  return {
    title: `Remove all ${state} jobs`,
    verb: 'Remove all',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes all {state} jobs, including their data and errors. The last count was {count(total)}.
      </p>
    ),
    run: async (_, progress) =>
      `Removed ${counted(await removeJobs(queue, state, (done) => progress(`Removed ${count(done)}…`)), 'job')}.`,
  };
}

export function cancellation(queue: QueueLocation, job: ListedJob): Action {
  return {
    title: 'Cancel job',
    verb: 'Cancel job',
    dismissal: 'Keep job',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes job{' '}
        <code>
          <Text text={job.id} />
        </code>{' '}
        with its data.{job.worker !== undefined && ' Its handler is signaled to stop, but may keep running.'}
      </p>
    ),
    run: async () => {
      await cancelJob(queue, job);
      return 'Canceled the job.';
    },
  };
}

export function retry(queue: QueueLocation, job: JobRecord): Action {
  return {
    title: 'Retry dead job',
    verb: 'Retry',
    effect: () => (
      <p>
        Job{' '}
        <code>
          <Text text={job.id} />
        </code>{' '}
        becomes ready to run again, and its attempts are reset.
      </p>
    ),
    run: async () => {
      await retryDeadJob(queue, job);
      return 'The job is ready to run again.';
    },
  };
}

export function removal(queue: QueueLocation, job: JobRecord): Action {
  return {
    title: 'Remove dead job',
    verb: 'Remove',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes job{' '}
        <code>
          <Text text={job.id} />
        </code>{' '}
        with its data and its error.
      </p>
    ),
    run: async () => {
      await removeDeadJob(queue, job);
      return 'Removed the job.';
    },
  };
}
