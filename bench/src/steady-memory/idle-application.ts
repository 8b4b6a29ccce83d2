/** The application of `steady-memory --idle`. It makes one put, and then waits until it is killed. */
import type { StoreAddress } from './application.ts';

// The listener also keeps a process without a member alive, with no timer.
process.once('disconnect', () => process.exit(1));
const store = JSON.parse(process.argv[2]!) as StoreAddress | null;
if (store !== null) {
  const { Client, open } = await import('quorate');
  const db = 'endpoint' in store ? new Client({ endpoints: [store.endpoint] }) : await open(store);
  await db.text.put('key', 'value');
}
