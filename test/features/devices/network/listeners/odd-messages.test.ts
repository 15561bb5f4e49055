import assert from 'node:assert/strict';
import { loadDevices } from '../../../../../src/features/devices/api/directory.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import { Site } from './site.ts';

const lines = {
  'half a character in a name': String.raw`p/d/report {"\ud83d":1}`,
  'half a character in a value': String.raw`p/d/report {"a":"\ud83d","b":{"\ud83d":1}}`,
  'names of JavaScript': 'p/d/report {"__proto__":{"a":1},"b":{"__proto__":1,"constructor":1,"toString":1}}',
  'deep and huge values': `p/d/report {"a":${'['.repeat(15)}${']'.repeat(15)},"b":1e999}`,
  'a log line that is cut inside a character': `x${'😀'.repeat(120)} {}`,
  'names that grow when they are escaped': `/${'*'.repeat(128)}/${'温'.repeat(128)}/event/${'%'.repeat(128)} {}`,
  'a device that is its own parent': '/p/d/child/d/properties/report {"properties":{"a":1},"timestamp":1e308}',
};

describe('unusual messages of a device', function suite() {
  this.timeout(120_000);

  for (const [title, line] of Object.entries(lines)) {
    it(`do not block its state updates: ${title}`, async () => {
      const site = await Site.open();
      await site.listen({ listen: 'tcp://a:7000', protocol: await loadDeviceProtocol(['json', 'jetlinks']) });
      const peer = await (await site.dial()).say('p/d/report {"t":1}\n', `${line}\n`);
      assert.equal(await site.state('p/d'), 'online');
      peer.connection.end();
      assert.equal(await site.state('p/d'), 'offline');
      const devices = await loadDevices(site.node('a'));
      assert.deepEqual(
        [(await site.settle(devices.read('p/d'))).properties['t'], devices.host.localDevices.outbox.size],
        [1, 0],
      );
    });
  }
});
