// Run this before the host is removed. A reload must not give up the seat, so main.ts does not.
import { giveUpSeat, openStore } from './store.ts';

await using db = await openStore();
await giveUpSeat(db);
