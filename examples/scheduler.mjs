// Run this on any number of hosts. Every minute, one of them writes the report; if it crashes,
// another one retries.
import { Client } from 'quorate/client';
import { schedule } from 'quorate/scheduler';

const client = new Client({ endpoints: (process.env.ENDPOINTS ?? '127.0.0.1:2379').split(',') });
const cron = process.env.CRON ?? '* * * * *';

const report = schedule(client, 'report', { cron, timeZone: 'Europe/Berlin' }, async ({ dueAt }) => {
  await client.text.put('report/last', dueAt.toISOString());
  console.log(`report of ${dueAt.toISOString()}`);
});
process.once('SIGTERM', async () => {
  await report.close();
  client.close();
});
