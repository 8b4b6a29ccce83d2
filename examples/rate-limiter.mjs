// Limits the calls per minute across all processes.
//   for i in 1 2 3 4 5 6; do node rate-limiter.mjs ada; done
import { Client } from 'quorate/client';
import { RateLimiter } from 'quorate/rate-limiter';

const client = new Client({ endpoints: (process.env.ENDPOINTS ?? '127.0.0.1:2379').split(',') });
const calls = new RateLimiter(client, 'calls', { points: 5, duration: 60 });

const { isAllowed } = await calls.consume(process.argv[2] ?? 'anonymous');
console.log(isAllowed ? 'allowed' : 'too many');
client.close();
