import { Consoles, key } from '../../integration/console/console-fixture.ts';
import { skipWithout } from '../needs.ts';
import { openConsoleTab } from './console-tab.ts';

describe('the Tap page in Chromium', function inChromium() {
  this.timeout(240_000);
  const consoles = new Consoles();
  const stops: (() => unknown)[] = [() => consoles.stop()];
  after(async () => {
    for (const stop of stops.toReversed()) await stop();
  });

  it('says that events may be missing after a proxy has ended its response', async function gap() {
    skipWithout(this, ['chromium', '--version']);
    const { client } = await consoles.start({ accounts: { anna: { key, view: ['*'], subscribe: ['/**'] } } });
    const tab = await openConsoleTab(client.url, stops);
    await tab.logIn('anna', key);
    await tab.check(async () => {
      const emptyResponse = { contentType: 'text/event-stream', body: ':\n\n' };
      await tab.page.route(/api\/live\?.*topic=/, (route) => route.fulfill(emptyResponse), { times: 1 });
      await tab.open('tap?topic=/a');
      await tab.see('Interruptions, during which events were not received: 1.');
    });
  });
});
