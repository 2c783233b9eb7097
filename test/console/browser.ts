/** Drives the console in Chromium, or in Firefox if `CONSOLE_BROWSER` is `firefox`. A tab records every browser console error, so that tests can require that there are none. */

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AxeBuilder } from '@axe-core/playwright';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { until } from '../support/clusters/until.ts';

export const isFirefox: boolean = process.env['CONSOLE_BROWSER'] === 'firefox';
const [name, variable, usualPath] = isFirefox
  ? ['Firefox', 'FIREFOX', '/usr/bin/firefox-esr']
  : ['Chromium', 'CHROMIUM', '/usr/bin/chromium'];
const executablePath = process.env[variable] ?? usualPath;
const downloadFolders = new WeakMap<Browser, string>();

/** The flags that make a node serve the console. */
export const consoleFlags: readonly string[] = ['--set', 'http.api=true', '--set', 'http.console=true'];

/** Playwright turns the back/forward cache off, because it loses track of a page that the cache restores. */
export async function launchBrowser({
  hasPageCache = false,
}: {
  hasPageCache?: boolean;
} = {}): Promise<Browser> {
  if (!existsSync(executablePath)) {
    throw new Error(`${executablePath} doesn't exist: install ${name}, or set ${variable} to its path`);
  }
  if (isFirefox) return await launchFirefox();
  return await chromium.launch({
    executablePath,
    ignoreDefaultArgs: hasPageCache ? ['--disable-back-forward-cache'] : [],
  });
}

/**
 * Drives a stock Firefox over WebDriver BiDi. Later releases of Playwright emulate media features, which Firefox ESR can't do, so
 * `.ci/install firefox` unpacks the last one that doesn't.
 */
async function launchFirefox(): Promise<Browser> {
  const driver = new URL('../../node_modules/.cache/playwright-esr/index.mjs', import.meta.url);
  const { firefox } = (await import(driver.href)) as typeof import('playwright-core');
  const firefoxUserPrefs = { 'ui.prefersReducedMotion': 1 };
  const downloadsPath = mkdtempSync(join(tmpdir(), 'kindred-downloads-'));
  const browser = await firefox.launch({
    executablePath,
    channel: 'moz-firefox',
    firefoxUserPrefs,
    downloadsPath,
  });
  downloadFolders.set(browser, downloadsPath);
  return browser.on('disconnected', () => rmSync(downloadsPath, { recursive: true, force: true }));
}

/** Over BiDi, Playwright's `fill` assigns the value of a field, which React doesn't take for input. This makes it type instead. */
const realInput = `Object.defineProperty(window, '__pw_bidiInsertText', {
  get: () => (text) => void document.execCommand('insertText', false, text),
  set() {},
})`;

/** Firefox counts two quick clicks of a test on one spot as a double click, whose second click the console ignores. */
const singleClicks = `addEventListener('click', (event) => {
  if (event.isTrusted && event.detail > 1) Object.defineProperty(event, 'detail', { value: 1 });
}, true)`;

export interface Tab extends AsyncDisposable {
  readonly page: Page;
  /** The errors in the browser's console, including uncaught exceptions and violations of the content security policy. */
  readonly errors: string[];
  /** Returns the serious and critical accessibility violations. Chromium checks both themes. */
  violations(): Promise<string[]>;
}

export async function openTab(
  browser: Browser,
  url: string,
  options: BrowserContextOptions = {},
): Promise<Tab> {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 800 },
    ...(!isFirefox && { reducedMotion: 'reduce' }),
    ...options,
  });
  // This timeout only catches hangs. A busy machine can be ten times slower than an idle one.
  context.setDefaultTimeout(90_000);
  if (isFirefox) await context.addInitScript(`${realInput};${singleClicks}`);
  const page = await context.newPage();
  const errors: string[] = [];
  page.on('console', (message) => {
    if (message.type() === 'error') errors.push(`${message.text()} (${message.location().url})`);
  });
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  await page.goto(url);
  return { page, errors, violations: () => violationsOf(page), [Symbol.asyncDispose]: () => context.close() };
}

async function violationsOf(page: Page): Promise<string[]> {
  const found: string[] = [];
  for (const colorScheme of isFirefox ? (['light'] as const) : (['dark', 'light'] as const)) {
    if (!isFirefox) await page.emulateMedia({ colorScheme });
    const axe = new AxeBuilder({ page }).setLegacyMode();
    // Only the colors differ between the themes.
    const { violations } = await (colorScheme === 'dark' ? axe.withRules('color-contrast') : axe).analyze();
    for (const { id, impact, nodes } of violations) {
      if (impact !== 'serious' && impact !== 'critical') continue;
      found.push(
        ...nodes.map(({ html, failureSummary }) => `${id} (${colorScheme}): ${html} ${failureSummary}`),
      );
    }
  }
  return found;
}

/** Runs an action that must be the browser's first download, and returns the file. It must not be empty. */
export async function downloadOf(
  page: Page,
  action: () => Promise<unknown>,
): Promise<{ readonly name: string; readonly content: Buffer }> {
  const folder = downloadFolders.get(page.context().browser() as Browser);
  if (folder === undefined) {
    const [download] = await Promise.all([page.waitForEvent('download'), action()]);
    return { name: download.suggestedFilename(), content: readFileSync(await download.path()) };
  }
  // Playwright drops Firefox's events for a blob. Firefox writes a .part file, and then renames it over an empty one.
  await action();
  const isSaved = (name: string): boolean => !name.endsWith('.part') && statSync(join(folder, name)).size > 0;
  await until(async () => readdirSync(folder).some(isSaved));
  const name = readdirSync(folder).find(isSaved) as string;
  return { name, content: readFileSync(join(folder, name)) };
}

/** Runs an action that must open one of the browser's own prompts, and responds to that prompt. */
export async function respondToPrompt(
  page: Page,
  response: 'accept' | 'dismiss',
  action: () => Promise<unknown>,
): Promise<void> {
  await Promise.all([page.waitForEvent('dialog').then((prompt) => prompt[response]()), action()]);
}
