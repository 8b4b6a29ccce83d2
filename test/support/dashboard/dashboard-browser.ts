/**
 * Drives the dashboard in Chromium as a user would, locating elements by their accessible names.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { findProgram } from '@quorate/base/testing';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';

/** The path of Chromium, if it is installed. The full browser is slower, because it renders its own UI for each test. */
export const chromiumProgram: string | undefined = findProgram('chromium-headless-shell') ?? findProgram('chromium');

const axeSource = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

export async function openBrowser(flags: readonly string[] = []): Promise<Browser> {
  // Chromium needs --no-sandbox to run as root, as in containers. It only loads test pages.
  return chromium.launch({
    executablePath: chromiumProgram!,
    args: ['--no-sandbox', '--disable-dev-shm-usage', ...flags],
  });
}

export interface TabOptions extends BrowserContextOptions {
  /** Lets the test skip time with `page.clock` and `skipToNextPoll`. The clock runs normally otherwise. */
  readonly hasClock?: boolean;
}

/** A browser tab with the dashboard open, which records errors and requests. */
export class DashboardPage {
  readonly page: Page;
  /** Page errors and content security policy violations. */
  readonly errors: string[] = [];
  /** The requested URLs, without query strings. */
  readonly requestedUrls: Set<string> = new Set<string>();

  private constructor(page: Page) {
    this.page = page;
    page.on('pageerror', (error) => this.errors.push(error.message));
    page.on('console', (message) => {
      // Failed requests are expected: the dashboard reports them to the user.
      if (message.type() === 'error' && !/Failed to load resource/.test(message.text()))
        this.errors.push(message.text());
    });
    page.on('request', (request) => this.requestedUrls.add(request.url().replace(/[?#].*/, '')));
  }

  static async open(browser: Browser, url: string, { hasClock, ...options }: TabOptions = {}): Promise<DashboardPage> {
    // The browser does not trust the test CA.
    const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options });
    if (hasClock) await context.clock.install();
    const opened = new DashboardPage(await context.newPage());
    await opened.page.goto(`${url}/dashboard`);
    return opened;
  }

  /** Opens a view through the navigation and waits for it to load. */
  async visit(title: string): Promise<void> {
    const { page } = this;
    const menu = page.getByRole('button', { name: 'Menu' });
    if (await menu.isVisible()) await menu.click();
    await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: title, exact: true }).click();
    await page.getByRole('heading', { name: title, exact: true, level: 1 }).waitFor();
    await this.settled();
  }

  async logIn(name: string, password: string): Promise<void> {
    await this.page.getByRole('textbox', { name: 'User' }).fill(name);
    await this.page.getByRole('textbox', { name: 'Password' }).fill(password);
    await this.page.getByRole('button', { name: 'Log in' }).click();
  }

  /** Navigates to a route such as `keys?prefix=a/`. */
  async go(route: string): Promise<void> {
    await this.page.evaluate(`location.hash = ${JSON.stringify(`#/${route}`)}`);
    await this.settled();
  }

  /** Skips the two seconds that the page waits between polls. Requires `hasClock`. */
  skipToNextPoll(): Promise<void> {
    return this.page.clock.fastForward(2_000);
  }

  /** Waits until nothing is loading. */
  async settled(): Promise<void> {
    await this.page
      .getByText(/^Loading…$/)
      .first()
      .waitFor({ state: 'detached' });
  }

  /** Returns the serious accessibility violations, with the offending elements. */
  async accessibilityViolations(): Promise<string[]> {
    // The content security policy blocks injected script tags but not debugger evaluation.
    await this.page.evaluate(axeSource);
    const results = await this.page.evaluate<{ violations: Violation[] }>('axe.run()');
    return results.violations
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' | ')}`);
  }

  /** Returns the horizontal overflow of the page in pixels. */
  async horizontalOverflow(): Promise<number> {
    return this.page.evaluate<number>('document.documentElement.scrollWidth - innerWidth');
  }

  close(): Promise<void> {
    return this.page.context().close();
  }
}

interface Violation {
  readonly id: string;
  readonly impact?: string | null;
  readonly nodes: readonly { readonly html: string }[];
}
