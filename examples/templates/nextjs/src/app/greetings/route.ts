import { greetingQueue, readGreetings } from '../../greetings.ts';
import { startJobs } from '../../jobs.ts';
import { store } from '../../store.ts';

export async function GET(): Promise<Response> {
  // Next.js reloads routes, but not instrumentation.ts, so this is where edited handlers take over.
  await startJobs();
  return Response.json(await readGreetings(await store()));
}

export async function POST(request: Request): Promise<Response> {
  await startJobs();
  const name: unknown = (await request.json().catch(() => undefined))?.name;
  if (typeof name !== 'string') return Response.json({ message: 'name must be a string' }, { status: 400 });
  return Response.json({ id: await greetingQueue(await store()).add({ name }) }, { status: 202 });
}
