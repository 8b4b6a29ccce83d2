// A job queue with any number of workers. If a worker crashes, another one retries its jobs.
//   node job-queue.mjs work
//   node job-queue.mjs add '{"mail":"ada@example.org"}'
import { Client } from 'quorate/client';
import { Queue } from 'quorate/queue';

const client = new Client({ endpoints: (process.env.ENDPOINTS ?? '127.0.0.1:2379').split(',') });
const mails = new Queue(client, 'mails');
const [command, job] = process.argv.slice(2);

if (command === 'add') {
  await mails.add(JSON.parse(job));
  client.close();
} else {
  const worker = mails.work(({ data }) => console.log(`done ${JSON.stringify(data)}`), { concurrency: 5 });
  process.once('SIGTERM', async () => {
    await worker.close();
    client.close();
  });
}
