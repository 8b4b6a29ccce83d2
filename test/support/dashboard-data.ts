/**
 * Sample data for the dashboard: keys, locks, an election, standby groups, queues and schedules.
 */
import { Client, Election, Mutex, Session, StandbyGroup } from 'quorate/client';

export const markup = '<img src=x onerror="document.title=1"><script>document.title = 2</script>';
const reversed = 'user\u202egnp.exe';
export const longLine: string = 'x'.repeat(1_000_000);

function untilAborted(signal: AbortSignal, started: () => void): Promise<void> {
  started();
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve()));
}

/** Fills the cluster. `close` releases the leases and stops everything that is still running. */
export async function fillForDashboard(endpoints: readonly string[]): Promise<{ close: () => Promise<void> }> {
  const client = new Client({ endpoints: [...endpoints] });
  const { kv } = client;
  for (const color of ['red', 'green', 'blue']) await kv.put('shop/config/color', color);
  for (const max of [10, 20, 50]) {
    await kv.put('shop/config/limits', JSON.stringify({ max, min: 1, hosts: ['a.example', 'b.example'] }));
  }
  await kv.put('shop/config/gone', 'was here');
  await kv.delete('shop/config/gone');
  await Promise.all(Array.from({ length: 120 }, (_, i) => kv.put(`shop/orders/${1_000 + i}`, `order ${i}`)));
  await kv.put(`odd/${markup}`, markup);
  await kv.put(`odd/${reversed}`, `${reversed}\u0007\n\u200bשלום`);
  await kv.put('odd/long', longLine);
  await kv.put('odd/bytes', Buffer.from([0, 1, 254, 255, 72, 105]));
  const sessions = [await Session.open(client, { ttl: 60 }), await Session.open(client, { ttl: 60 })] as const;
  for (const [i, { lease }] of sessions.entries()) await kv.put(`services/billing-${i + 1}`, 'up', { lease });
  await new Mutex(sessions[0], 'locks/nightly-report').lock();
  // The waiters block until their sessions close.
  new Mutex(sessions[1], 'locks/nightly-report').lock().catch(() => {});
  await new Election(sessions[1], 'elections/scheduler').campaign('scheduler on host-b');
  new Election(sessions[0], 'elections/scheduler').campaign('scheduler on host-a').catch(() => {});
  const end = new AbortController();
  await new Promise<void>((isActive) => {
    for (const name of ['rack-1', 'rack-2']) {
      const group = new StandbyGroup(client, 'monitoring', { name, address: `${name}.example` });
      group.run(({ signal }) => untilAborted(signal, isActive), end).catch(() => {});
    }
  });
  return {
    close: async () => {
      end.abort();
      await Promise.all(sessions.map((session) => session.close().catch(() => {})));
      client.close();
    },
  };
}
