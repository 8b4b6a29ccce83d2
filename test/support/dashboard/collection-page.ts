/** Drives the page of one collection in the dashboard. */
import type { Locator, Page } from 'playwright-core';

export interface Search {
  /** The label of an index, or `ID`. */
  readonly by: string;
  /** The text to type, by the label of its field. */
  readonly values?: Readonly<Record<string, string>>;
  readonly lastValue?: 'starts with' | 'is at least' | 'is less than';
}

export function recordsOf(page: Page): Locator {
  return page.getByRole('region', { name: 'Records' });
}

/** Returns the ids on the current page, once it has loaded. */
export async function shownIds(page: Page): Promise<string[]> {
  await recordsOf(page).getByRole('list').waitFor({ state: 'attached' });
  return recordsOf(page).locator('a > .key').allTextContents();
}

/** Runs an action that replaces the list of records, and returns the new ids. */
export async function idsAfter(page: Page, action: () => Promise<void>): Promise<string[]> {
  const old = await recordsOf(page).getByRole('list').elementHandle();
  await action();
  await page.waitForFunction((list) => !list.isConnected, old!);
  return shownIds(page);
}

/** Submits a search that differs from the current one, and returns the ids on its first page. */
export async function find(page: Page, { by, values = {}, lastValue }: Search): Promise<string[]> {
  await page.getByRole('combobox', { name: 'Find by' }).selectOption({ label: by });
  for (const [name, text] of Object.entries(values)) await page.getByRole('textbox', { name, exact: true }).fill(text);
  if (lastValue !== undefined) await page.getByRole('combobox', { name: 'Last value' }).selectOption(lastValue);
  return idsAfter(page, () => page.getByRole('button', { name: 'Find' }).click());
}

export function nextPage(page: Page): Promise<string[]> {
  return idsAfter(page, () => recordsOf(page).getByRole('button', { name: 'Next' }).click());
}
