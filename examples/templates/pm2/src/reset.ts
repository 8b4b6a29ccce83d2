// A maintenance script, which works whether or not the service is running.
import { openStore } from './store.ts';

await using db = await openStore();
await db.json.put('last-ticket', 0);
