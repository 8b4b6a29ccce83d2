/** Observes which reads need a request. Any may on a stalled host, so tests retry until one does not, which is a hit. */
import { once } from 'node:events';
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { vi } from 'vitest';
import type { Quorate } from '../index.ts';

export const hitsSeries = 'quorate_read_cache_hits_total';
export const servedSeries = 'quorate_local_store_reads_total{result="served"}';
/** The option with which a member serves its metrics to {@link scrape}. */
export const withClientPort: { readonly listenClientUrls: string[] } = { listenClientUrls: ['http://127.0.0.1:0'] };

/** Returns a function that looks up the current value of a series, which is 0 before its first use. */
export async function scrape(member: Quorate): Promise<(series: string) => number> {
  // `fetch` would take most of the time of these tests.
  const [response] = await once(get(`http://127.0.0.1:${member.clientPorts[0]}/metrics`), 'response');
  const page = await text(response);
  return (series) => Number.parseFloat(page.split(`\n${series} `)[1] ?? '0');
}

/** Returns the reads that needed no request, because they were direct or local. */
export async function hitCountOf(member: Quorate): Promise<number> {
  const lookUp = await scrape(member);
  return lookUp(hitsSeries) + lookUp(servedSeries);
}

/** Returns the range requests that reached the member. Unlike direct reads, they count immediately. */
export async function missCountOf(member: Quorate): Promise<number> {
  const lookUp = await scrape(member);
  const rangeCount = lookUp('etcd_server_range_duration_seconds_count{success="true"}');
  return rangeCount - lookUp(hitsSeries) - lookUp(servedSeries);
}

/** Repeats `read` until all but `missCount` of its gets are hits, and returns that result. */
export async function untilHit<T>(member: Quorate, read: () => Promise<T>, missCount = 0): Promise<T> {
  await read();
  await read();
  const attempt = async (): Promise<T> => {
    const before = await missCountOf(member);
    const result = await read();
    const increase = (await missCountOf(member)) - before;
    if (increase !== missCount) throw new Error(`the member counted ${increase} requests instead of ${missCount}`);
    return result;
  };
  return vi.waitFor(attempt, { timeout: 30_000, interval: 1 });
}
