import { type Jobs, runJobs } from './greetings.ts';
import { store } from './store.ts';

const state = globalThis as { jobs?: Jobs };
/** A hot reload evaluates this module again, which resets the flag. */
let isStarted = false;

/** Starts the jobs once per process. In development, it replaces those from before an edit. */
export async function startJobs(): Promise<void> {
  const db = await store();
  if (isStarted || (state.jobs !== undefined && process.env.NODE_ENV === 'production')) return;
  isStarted = true;
  state.jobs?.close().catch(console.error);
  state.jobs = runJobs(db);
}

export async function stopJobs(): Promise<void> {
  await state.jobs?.close();
}
