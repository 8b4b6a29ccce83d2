import { hostname } from 'node:os';
import { setInterval } from 'node:timers/promises';
import { type Quorate, StandbyGroup } from 'quorate';

/** Runs on one replica at a time, and fails over when that replica stops or crashes. */
export function countVotes(db: Quorate, everyMs: number): Promise<void> {
  return new StandbyGroup(db, 'count-votes', { name: hostname() }).run(async ({ signal }) => {
    for await (const _ of setInterval(everyMs, undefined, { signal })) {
      const results = new Map<string, number>();
      for await (const [, choice] of db.text.scan('vote/')) results.set(choice, (results.get(choice) ?? 0) + 1);
      await db.json.put('results', Object.fromEntries(results));
    }
  });
}
