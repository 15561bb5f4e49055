import assert from 'node:assert/strict';
import { createConsole, type NodeConsole } from '../../../src/index.ts';
import { Consoles, key } from '../../integration/console/console-fixture.ts';
import { skipWithout } from '../needs.ts';
import { openConsoleTab } from './console-tab.ts';

describe('the page of a console without accounts', function suite() {
  this.timeout(180_000);
  const consoles = new Consoles();
  const stops: (() => unknown)[] = [() => consoles.stop()];
  before(function needs() {
    skipWithout(this, ['chromium', '--version']);
  });
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  it('logs in by the link, and stays in over a reload, a restart and the first account', async () => {
    const options = { name: 'gateway', seeds: [], registry: true, data: consoles.folder() };
    let node = await consoles.startNode(options);
    const serve = async (listen: string): Promise<NodeConsole> => {
      const served = createConsole(node, { listen });
      await served.start();
      return served;
    };
    const { url, loginUrl, token } = await serve('127.0.0.1:0');
    const tab = await openConsoleTab(url, stops);
    const { page } = tab;
    const requested: string[] = [];
    page.on('request', (request) =>
      requested.push(request.url().replace(/#.*/, ''), request.headers()['referer'] ?? ''),
    );
    const untilLoggedIn = (): Promise<void> => tab.button('Log out').waitFor();
    await tab.check(async () => {
      await tab.see('Log in with the link');
      await page.getByLabel('Link or token').fill('a guess');
      await tab.button('Log in').click();
      await tab.see('This is not the token of this console');
      await tab.look('link-login');
      await page.getByLabel('Link or token').fill(loginUrl);
      await tab.button('Log in').click();
      await tab.button('Log out').click();
      await tab.see('Log in with the link');
      // First into the open tab, which changes only the fragment, and then as a new page.
      await page.goto(loginUrl);
      await tab.button('Log out').click();
      await tab.see('Log in with the link');
      await page.goto('about:blank');
      await page.goto(loginUrl);
      await untilLoggedIn();
      assert.equal(page.url(), url);
      await page.reload();
      await untilLoggedIn();
    });

    await node.stop();
    node = await consoles.startNode(options);
    const loggedInAgain = page.waitForResponse((response) => response.request().postData()?.includes(token) === true);
    await serve(new URL(url).host);
    await loggedInAgain;
    await tab.open('accounts');
    await tab.see('stops working with the first account');
    const text = `{ kind: account, name: anna, key: ${key}, manage: ['*'] }`;
    await node.resources.wait((await node.resources.apply([{ file: 'anna.yaml', text }])).revision);
    await page.reload();
    await tab.row('Accounts', 'anna').waitFor();
    await tab.button('Log out').click();
    await page.getByLabel('Account', { exact: true }).waitFor();
    await tab.logIn('anna', key);
    assert.ok(!requested.join().includes(token));
  });
});
