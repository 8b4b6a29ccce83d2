/**
 * The browser and the members of a file of dashboard tests. Set `QUORATE_DASHBOARD_KVD` to another
 * checkout's `dist/bin/kvd.cjs` to run the tests against its dashboard.
 */
import { env } from 'node:process';
import { needs } from '@quorate/base/testing';
import type { Browser } from 'playwright-core';
import { Client } from 'quorate/client';
import { afterAll, afterEach } from 'vitest';
import { KvdCluster } from '../servers/kvd-process.ts';
import { chromiumProgram, DashboardPage, openBrowser, type TabOptions } from './dashboard-browser.ts';

/** The options of every test that uses the fixture. */
export const needsChromium: ReturnType<typeof needs> & { timeout: number } = {
  ...needs('chromium', chromiumProgram !== undefined),
  timeout: 300_000,
};

/** A generous timeout for polling assertions on busy hosts. */
export const pollOptions: { readonly timeout: number } = { timeout: 30_000 };

export interface Served {
  readonly cluster: KvdCluster;
  readonly client: Client;
  /** The URL of the first member. */
  readonly url: string;
}

/** Create it at the top level of a test file. It closes tabs after each test, and the rest after the file. */
export class DashboardFixture {
  readonly #started: Served[] = [];
  #browser: Promise<Browser> | undefined;
  #shared: Promise<Served> | undefined;

  constructor() {
    afterEach(async () => {
      await Promise.all((await this.#browser)?.contexts().map((context) => context.close()) ?? []);
    });
    afterAll(async () => {
      for (const { client } of this.#started) client.close();
      await Promise.all([(await this.#browser)?.close(), ...this.#started.map(({ cluster }) => cluster.close())]);
    });
  }

  /** Returns the single member that the file's tests share. The first call starts it. */
  shared(): Promise<Served> {
    this.#shared ??= this.start(1);
    return this.#shared;
  }

  /** Starts a cluster, and waits until it is healthy. */
  async start(size: number, flags: readonly string[] = []): Promise<Served> {
    const cluster = await KvdCluster.create(size, flags, env['QUORATE_DASHBOARD_KVD']);
    const served = {
      cluster,
      client: new Client({ endpoints: cluster.endpoints }),
      url: `http://${cluster.endpoints[0]}`,
    };
    this.#started.push(served);
    for (const member of cluster.members) member.start();
    await Promise.all([cluster.healthy(), this.browser()]);
    return served;
  }

  browser(): Promise<Browser> {
    this.#browser ??= openBrowser();
    return this.#browser;
  }

  /** Opens the dashboard at `url` in a new browser profile, and goes to a route such as `keys?prefix=a/`. */
  async open(url: string, route?: string, options?: TabOptions): Promise<DashboardPage> {
    const dashboard = await DashboardPage.open(await this.browser(), url, options);
    if (route !== undefined) await dashboard.go(route);
    return dashboard;
  }
}
