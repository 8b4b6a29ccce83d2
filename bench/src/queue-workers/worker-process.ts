/** A process that runs workers on command, and responds to each command with a tally. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type JobData, type QueueConnection, type Target } from './libraries.ts';

export interface WorkerSettings {
  readonly workers: number;
  readonly concurrency: number;
  /** How long a handler sleeps. */
  readonly jobMs: number;
}

export type Command = ({ readonly kind: 'start' } & WorkerSettings) | { readonly kind: 'tally' | 'close' };

/** The handlers that have returned since the previous response. */
export interface Tally {
  jobCount: number;
  /** Sum of the times from the addition of a job to the start of its handler. */
  totalWaitMs: number;
  lastEndMs: number;
}

const target = JSON.parse(process.argv[2]!) as Target;
let connections: QueueConnection[] = [];
let tally: Tally = { jobCount: 0, totalWaitMs: 0, lastEndMs: 0 };

process.on('disconnect', () => process.exit());
process.on('message', async (command: Command) => {
  if (command.kind === 'start') await start(command);
  if (command.kind === 'close') await Promise.all(connections.map((connection) => connection.close()));
  process.send!(tally);
  tally = { jobCount: 0, totalWaitMs: 0, lastEndMs: 0 };
});

async function start({ workers, concurrency, jobMs }: WorkerSettings): Promise<void> {
  const handler = async ({ addedMs }: JobData): Promise<void> => {
    const waitMs = Date.now() - addedMs;
    if (jobMs > 0) await sleep(jobMs);
    tally.jobCount++;
    tally.totalWaitMs += waitMs;
    tally.lastEndMs = Date.now();
  };
  connections = await Promise.all(Array.from({ length: workers }, () => connect(target)));
  await Promise.all(connections.map((connection) => connection.work(handler, concurrency)));
}
