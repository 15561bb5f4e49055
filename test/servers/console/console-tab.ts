/** The page of a console in a real browser. `SCREENSHOTS=folder` saves a picture at each `look`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import axe from 'axe-core';
import { chromium, type Locator, type Page, type Request } from 'playwright-core';
import { eventually } from '../../integration/process-fixture.ts';

const wide = { width: 1360, height: 860 };

/** One tab. It notes errors of the browser, requests to other addresses, and barriers for assistive tools. */
export class ConsoleTab {
  readonly page: Page;
  /** What went wrong since the last test. A test that expects a refusal takes its line out. */
  readonly faults: string[] = [];
  readonly #url: string;
  readonly #unanswered = new Set<Request>();

  constructor(page: Page, url: string) {
    this.page = page;
    this.#url = url;
    page.setDefaultTimeout(Number(process.env['PAGE_TIMEOUT_MS'] ?? 60_000));
    page.on('console', (message) => {
      if (['error', 'warning'].includes(message.type())) {
        this.faults.push(`${message.text()} ${message.location().url}`);
      }
    });
    page.on('pageerror', (error) => this.faults.push(error.message));
    page.on('request', (request) => request.url().startsWith(url) || this.faults.push(`request to ${request.url()}`));
    page.on('request', (request) => this.#unanswered.add(request));
    page.on('response', (response) => this.#unanswered.delete(response.request()));
    page.on('requestfailed', (request) => this.#unanswered.delete(request));
    page.on('domcontentloaded', () => this.#unanswered.clear());
  }

  /** Runs the steps of a test, and fails on a fault that was noted meanwhile. */
  async check(steps: () => Promise<void>): Promise<void> {
    try {
      await steps();
    } catch (cause) {
      const shown = (await this.page.innerText('main')).replaceAll(/\s+/g, ' ').slice(0, 1500);
      throw new Error(`the page shows: ${shown} ${this.faults.splice(0).join()}`, { cause });
    }
    assert.deepEqual(this.faults.splice(0), []);
  }

  /** Goes to a view, such as `devices?product=boiler`. */
  async open(place: string): Promise<void> {
    await this.page.goto(`${this.#url}#/${place}`);
  }

  /** Waits until the view shows a text. */
  see(text: string | RegExp): Promise<void> {
    return this.page.locator('main').getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Waits until the view has drawn the answers to all its requests. */
  settle(): Promise<void> {
    const isSettled = async (): Promise<boolean> => {
      const before = this.#unanswered.size;
      // A view sends its requests after the frame that has drawn it.
      await this.page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))');
      return (await this.page.locator('[aria-busy]').count()) + before + this.#unanswered.size === 0;
    };
    return eventually('the view has loaded', isSettled, 60_000);
  }

  button(name: string, within: Page | Locator = this.page): Locator {
    return within.getByRole('button', { name, exact: true });
  }

  row(table: string, hasText: string | RegExp): Locator {
    return this.page.getByRole('table', { name: table, exact: true }).getByRole('row').filter({ hasText }).first();
  }

  async logIn(name: string, password: string): Promise<void> {
    await this.page.getByLabel('Account').fill(name);
    await this.page.getByLabel('Password').fill(password);
    await this.page.keyboard.press('Enter');
    await this.button('Log out').waitFor();
  }

  /** Checks the view with axe, light and dark, and checks that it fits the window. */
  async look(name: string): Promise<void> {
    const { page } = this;
    await page.locator('[aria-busy]').first().waitFor({ state: 'detached' });
    if (await page.evaluate('typeof axe === "undefined"')) await page.evaluate(axe.source);
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      const folder = process.env['SCREENSHOTS'];
      if (folder !== undefined) {
        await page.screenshot({ path: join(folder, `${name}-${colorScheme}.png`), fullPage: true, caret: 'initial' });
      }
      const options = {
        preload: false,
        resultTypes: ['violations'],
        ...(colorScheme === 'dark' ? { runOnly: 'color-contrast' } : {}),
      };
      const found = await page.evaluate<axe.Result[]>(
        `axe.run(${JSON.stringify(options)}).then((all) => all.violations)`,
      );
      this.faults.push(...found.map(({ id, nodes }) => `${name}, ${colorScheme}: ${id} at ${nodes[0]?.html}`));
    }
    assert.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${name} is too wide`);
  }

  /** The same in the window of a phone. */
  async lookOnPhone(name: string): Promise<void> {
    await this.page.setViewportSize({ width: 390, height: 800 });
    try {
      await this.look(`${name}-phone`);
      const isCut = '[...document.querySelectorAll(".stacks")].some((one) => one.scrollWidth > one.clientWidth)';
      assert.equal(await this.page.evaluate(isCut), false, `a table of ${name} hides its controls`);
    } finally {
      await this.page.setViewportSize(wide);
    }
  }
}

/** Starts Chromium and opens the console at `url`. It adds to `stops` what ends the browser. */
export async function openConsoleTab(url: string, stops: (() => unknown)[]): Promise<ConsoleTab> {
  const browser = await chromium.launch({
    executablePath: execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
    // Keeps the browser's own services from the network.
    args: ['--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });
  stops.push(() => browser.close());
  const tab = new ConsoleTab(await browser.newPage({ viewport: wide }), url);
  await tab.page.goto(url);
  return tab;
}
