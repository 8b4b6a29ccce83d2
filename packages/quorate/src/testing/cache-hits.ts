/** Observes the read cache through a member's metrics. Any get may miss on a stalled host, so tests retry until one hits. */
import { once } from 'node:events';
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { vi } from 'vitest';
import type { Quorate } from '../index.ts';

export const hitsSeries = 'quorate_read_cache_hits_total';
/** The option with which a member serves its metrics to {@link scrape}. */
export const withClientPort: { readonly listenClientUrls: string[] } = { listenClientUrls: ['http://127.0.0.1:0'] };

/** Returns a function that looks up the current value of a series, which is 0 before its first use. */
export async function scrape(member: Quorate): Promise<(series: string) => number> {
  // `fetch` would take most of the time of these tests.
  const [response] = await once(get(`http://127.0.0.1:${member.clientPorts[0]}/metrics`), 'response');
  const page = await text(response);
  return (series) => Number.parseFloat(page.split(`\n${series} `)[1] ?? '0');
}

export async function hitCountOf(member: Quorate): Promise<number> {
  return (await scrape(member))(hitsSeries);
}

/** Repeats `read` until each of its `getCount` gets is a hit, and returns that result. */
export async function untilHit<T>(member: Quorate, read: () => Promise<T>, getCount = 1): Promise<T> {
  await read();
  await read();
  const attempt = async (): Promise<T> => {
    const before = await hitCountOf(member);
    const result = await read();
    const hitCount = (await hitCountOf(member)) - before;
    if (hitCount !== getCount) throw new Error(`${hitCount} of ${getCount} gets were hits`);
    return result;
  };
  return vi.waitFor(attempt, { timeout: 30_000, interval: 1 });
}
