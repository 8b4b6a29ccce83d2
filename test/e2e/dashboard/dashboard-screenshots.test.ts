/**
 * Saves screenshots of every dashboard view, in three widths and both color schemes, to the
 * directory in `QUORATE_SCREENSHOTS`. Review them after changing the dashboard.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { env } from 'node:process';
import { optional } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { DashboardPage, openBrowser } from '../../support/dashboard/dashboard-browser.ts';
import { fillForDashboard } from '../../support/dashboard/dashboard-data.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const directory = env['QUORATE_SCREENSHOTS'];
const views: Readonly<Record<string, string>> = {
  cluster: 'cluster',
  keys: 'keys?prefix=shop/',
  value: 'keys?prefix=shop/config/&key=shop/config/limits',
  odd: 'keys?prefix=odd/&separator=',
  collections: 'collections',
  collection: 'collections?collection=customers',
  record: 'collections?collection=customers&key=collection/customers/records/c102',
  watch: 'watch',
  leases: 'leases',
  locks: 'locks',
  queues: 'queues',
  queue: 'queues?queue=emails',
  'queue-backing-off': 'queues?queue=payments',
  'queue-progress': 'queues?queue=exports',
  'queue-completed': 'queues?queue=invoices',
  'schedule-retired': 'queues?queue=schedule:old-digest',
  'schedule-failing': 'queues?queue=schedule:backup',
  'queue-markup': 'queues?queue=webhooks',
  'queues-empty': 'queues?namespace=tenant/7/',
  standby: 'standby',
  maintenance: 'maintenance',
  users: 'users',
  load: 'load',
};
const sizes = [
  { width: 390, height: 844 },
  { width: 1280, height: 800 },
  { width: 1920, height: 1080 },
];

test('captures every view without horizontal overflow', {
  ...optional('QUORATE_SCREENSHOTS', directory !== undefined),
  timeout: 600_000,
}, async () => {
  mkdirSync(directory!, { recursive: true });
  const cluster = await KvdCluster.start(3);
  const data = await fillForDashboard(cluster.endpoints);
  const browser = await openBrowser();
  const tooWide: string[] = [];
  for (const colorScheme of ['light', 'dark'] as const) {
    for (const viewport of sizes) {
      const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`, {
        colorScheme,
        viewport,
      });
      for (const [name, address] of Object.entries(views)) {
        await dashboard.go(address);
        const file = `${name}-${viewport.width}-${colorScheme}.png`;
        await dashboard.page.screenshot({ path: join(directory!, file), fullPage: true });
        if ((await dashboard.horizontalOverflow()) > 0) tooWide.push(file);
      }
      await dashboard.close();
    }
  }
  await Promise.all([browser.close(), data.close()]);
  await cluster.close();
  expect(tooWide).toEqual([]);
});
