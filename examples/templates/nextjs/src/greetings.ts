import { setTimeout } from 'node:timers/promises';
import type { Quorate } from 'quorate';
import { Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';

export interface Jobs {
  /** Waits for the running handlers. */
  close(): Promise<unknown>;
}

export function greetingQueue(db: Quorate): Queue<{ name: string }> {
  return new Queue(db, 'greetings');
}

/** Starts the worker and the schedule. */
export function runJobs(db: Quorate): Jobs {
  const worker = greetingQueue(db).work(async ({ data: { name }, signal }) => {
    console.log(`greeting ${name}`);
    // Stands for slow work, such as sending an email.
    await setTimeout(1_000, undefined, { signal });
    await db.text.put(`greeting/${name}`, `Hello, ${name}`);
    console.log(`greeted ${name}`);
  });
  const summary = schedule(db, 'summary', { cron: '*/5 * * * * *' }, async () => {
    await db.text.put('summary', `${await db.text.count('greeting/')} sent`);
  });
  return { close: () => Promise.all([worker.close(), summary.close()]) };
}

export async function readGreetings(db: Quorate): Promise<{ greetings: string[]; summary: string | undefined }> {
  return { greetings: [...(await db.text.map('greeting/')).values()], summary: await db.text.get('summary') };
}
