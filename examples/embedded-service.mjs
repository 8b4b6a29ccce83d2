// A service with three replicas, each with an embedded member. Create their secret:
//   (umask 077; openssl rand -base64 32 >peer-secret)
// Then, in three terminals:
//   PORT=8081 node embedded-service.mjs a
//   PORT=8082 node embedded-service.mjs b
//   PORT=8083 node embedded-service.mjs c
// A write to one replica is visible on all:
//   curl -X PUT -d '"Good morning"' localhost:8081 && curl localhost:8082
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { setInterval as every } from 'node:timers/promises';
import { open, StandbyGroup } from 'quorate';

const name = process.argv[2];
const urls = (process.env.PEERS ?? 'http://127.0.0.1:12380,http://127.0.0.1:22380,http://127.0.0.1:32380').split(',');
const members = { a: urls[0], b: urls[1], c: urls[2] };
const cluster = { members, peerSecretFile: 'peer-secret', rejoinAfterDataLoss: true };

// Resolves when two of the three are running. A replica whose directory was deleted rejoins
// automatically.
const db = await open({ name, dataDir: `data-${name}`, cluster });
const settings = await db.json.follow('settings/');

const server = createServer(async (request, response) => {
  try {
    if (request.method === 'PUT') await db.json.put('settings/greeting', await json(request));
    response.end(`${settings.get('settings/greeting') ?? 'Hello'} from ${name}\n`);
  } catch (error) {
    response.writeHead(error instanceof SyntaxError ? 400 : 503).end(`${error.message}\n`);
  }
});
server.listen(process.env.PORT ?? 8080, () => console.log(`serving on port ${server.address().port}`));

const stop = new AbortController();
process.once('SIGTERM', () => stop.abort());

// Runs on one replica at a time, and fails over when that replica stops or crashes.
const reports = new StandbyGroup(db, 'reports', { name }).run(
  async ({ signal }) => {
    console.log(`${name} writes the reports`);
    for await (const _ of every(1_000, undefined, { signal }))
      await db.text.put('report', `${name}, ${new Date()}`, { signal });
  },
  { signal: stop.signal },
);

await reports.catch((error) => {
  if (!stop.signal.aborted) throw error;
});
server.close();
await db.close();
