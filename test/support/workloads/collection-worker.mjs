/**
 * One process of the collection soak test. A `writer` has the old definition, and changes random
 * records until it gets a message. A `builder` has the new definition, and exits once its indexes are
 * ready. Both report their progress over IPC, and exit with 1 on an error that no kill explains.
 *
 * Usage: collection-worker.mjs writer|builder SETTINGS_JSON
 */
import { randomInt, randomUUID } from 'node:crypto';
import { open } from 'quorate';
import { atomically, Client, StatusCode } from 'quorate/client';
import { Collection, DuplicateError } from 'quorate/collection';

const [role, settings] = process.argv.slice(2);
const { dataDir, endpoints, definition, recordCount } = JSON.parse(settings);
const db = dataDir === undefined ? new Client({ endpoints }) : await open({ dataDir, shared: true });
const users = new Collection(db, 'users', definition);
const outages = [StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED];
let isRunning = true;
process.once('message', () => (isRunning = false));

// 10% of the IDs are new.
const drawId = () => `u${randomInt(Math.ceil(recordCount * 1.1))}`;
const drawUser = () => ({
  email: `${randomInt(4 * recordCount)}@example.com`,
  handle: randomUUID(),
  team: `team ${randomInt(20)}`,
  score: randomInt(-1_000, 1_000),
});
const writes = [
  () => users.put(drawId(), drawUser()),
  () => users.put(drawId(), drawUser(), { ttl: randomInt(2, 10) }),
  () => users.update(drawId(), (user = drawUser()) => ({ ...user, score: user.score + 1 })),
  () => users.delete(drawId()),
  () => move(drawId(), drawId()),
];

if (role === 'writer') await Promise.all(Array.from({ length: 4 }, write));
else await build();
await db.close();
process.disconnect();

async function write() {
  while (isRunning) await writes[randomInt(writes.length)]().then(() => process.send(1), tolerate);
}

/** Hands the unique values of one record to another in a single commit. */
function move(from, to) {
  return atomically(db, async (tx) => {
    const user = await users.in(tx).get(from);
    if (user === undefined) return;
    await users.in(tx).delete(from);
    await users.in(tx).put(to, user);
  });
}

async function build() {
  const onProgress = (progress) => process.send(progress);
  for (let isReady = false; !isReady; ) isReady = await users.ready({ onProgress }).then(() => true, tolerate);
}

function tolerate(error) {
  const isTakenEmail = role === 'writer' && error instanceof DuplicateError && error.fields.join() === 'email';
  if (!isTakenEmail && !outages.includes(error.status)) throw error;
}
