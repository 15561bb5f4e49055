import assert from 'node:assert/strict';
import { total } from '../cluster-fixture.ts';
import { DeviceSite } from './device-site.ts';

describe('a report that the device gateway cannot read', () => {
  for (const [sender, text, refused] of [
    ['a known device', /^a message of a device was refused .*not JSON/, 1],
    ['an ordinary client', /^an MQTT message did not become a device event .*not JSON/, 0],
  ] as const) {
    it(`is logged once, with its true reason, if it comes from ${sender}`, async () => {
      const site = await new DeviceSite(['n1']).start();
      const client = await site.connect('n1');
      if (sender === 'a known device') await site.say(client, 'boiler/b1/report', { temperature: 20 });
      await site.say(client, 'boiler/b1/report', '{"temperature":');
      assert.equal(site.warnings.length, 1, site.warnings.join('\n'));
      assert.match(site.warnings.join(), text);
      assert.equal(total(site.brokers, 'messagesRefused'), refused);
    });
  }
});
