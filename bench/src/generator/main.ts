/** Entry point of the load generator process. {@link LoadProcess} describes its protocol. */
import { createInterface } from 'node:readline';
import { tuneGarbageCollection } from '@quorate/runtime';
import { type LoadTask, prepareLoad, type Turn } from './generator.ts';

tuneGarbageCollection();
const takeTurn = await prepareLoad(JSON.parse(process.argv[2] ?? '') as LoadTask);
for await (const line of createInterface(process.stdin)) {
  process.stdout.write(`${JSON.stringify(await takeTurn(JSON.parse(line) as Turn))}\n`);
}
process.exit(0);
