/**
 * Child process whose clients list the same keys continuously, each on its own connection, and
 * discard the responses. It prints a dot for each completed list. It runs at low priority because
 * it represents clients on other hosts.
 */
import { constants, setPriority } from 'node:os';
import { services } from '@quorate/proto';
import { H2Connection } from './h2-connection.ts';
import { type ListersTask, listRequest } from './listers-process.ts';

async function listForEver({ endpoint, name }: ListersTask): Promise<never> {
  const connection = await H2Connection.open(endpoint);
  const request = listRequest(name);
  for (;;) {
    if ((await connection.drain(services.kv.methods.range.path, request)) === 0)
      throw new Error('a range request failed');
    process.stdout.write('.');
  }
}

setPriority(constants.priority.PRIORITY_LOW);
const task = JSON.parse(process.argv[2] ?? '') as ListersTask;
await Promise.all(Array.from({ length: task.count }, () => listForEver(task)));
