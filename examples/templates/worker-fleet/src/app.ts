import { type FastifyInstance, type FastifyServerOptions, fastify } from 'fastify';
import type { Quorate } from 'quorate';
import { type Job, Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';

/** An event and the URL that receives it. */
interface Delivery {
  readonly url: string;
  readonly event: unknown;
}

const deliverySchema = {
  body: { type: 'object', required: ['url', 'event'], properties: { url: { type: 'string', format: 'uri' } } },
};

/** Every replica accepts deliveries and runs a worker. */
export function buildApp(db: Quorate, options: FastifyServerOptions = {}): FastifyInstance {
  const app = fastify(options);
  const deliveries = new Queue<Delivery>(db, 'deliveries');
  const worker = deliveries.work(deliver, {
    concurrency: 20,
    onFailed: ({ job, error, isDead }) => app.log.warn({ id: job.id, err: error, isDead }, 'not delivered'),
  });
  // Retries dead jobs, for receivers that had a longer outage.
  const nightly = schedule(db, 'retry-dead', { cron: '0 3 * * *' }, async () => {
    for await (const { id } of deliveries.dead()) await deliveries.retry(id);
  });
  // Waits for the deliveries in flight.
  app.addHook('onClose', async () => {
    await Promise.all([worker.close(), nightly.close()]);
  });

  // Succeeds while the cluster has a quorum.
  app.get('/health', () => deliveries.counts());
  app.post<{ Body: Delivery }>('/deliveries', { schema: deliverySchema }, async ({ body }, reply) => {
    reply.code(202);
    return { id: await deliveries.add(body) };
  });
  app.get('/dead', () => Array.fromAsync(deliveries.dead()));
  app.post<{ Params: { id: string } }>('/dead/:id/retry', async ({ params }, reply) => {
    if (!(await deliveries.retry(params.id))) return reply.callNotFound();
    return reply.code(202).send();
  });
  return app;
}

/**
 * A job that throws is retried after 1, 2, 4 and 8 seconds, and then moves to the dead-letter
 * queue.
 */
async function deliver({ id, data, signal }: Job<Delivery>): Promise<void> {
  const response = await fetch(data.url, {
    method: 'POST',
    // Delivery is at least once, so the receiver deduplicates by id.
    headers: { 'content-type': 'application/json', 'idempotency-key': id },
    body: JSON.stringify(data.event),
    signal: AbortSignal.any([signal, AbortSignal.timeout(10_000)]),
  });
  const responseText = await response.text();
  if (!response.ok) throw new Error(`${data.url} returned ${response.status}: ${responseText.slice(0, 200)}`);
}
