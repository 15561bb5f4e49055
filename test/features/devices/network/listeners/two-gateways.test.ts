import assert from 'node:assert/strict';
import { createGateway } from '../../../../../src/features/devices/api/gateway.ts';
import { FakeComponent } from '../../fake-client.ts';
import { Site } from './site.ts';

describe('a device on two gateways of a node', function suite() {
  this.timeout(120_000);

  it('stays online and has its latest values, whichever gateway gets its reports', async () => {
    const site = await Site.open();
    const component = new FakeComponent();
    await site.load(createGateway(site.node('a'), { component }).start());
    await site.listen({ listen: 'udp://a:7000', onlineForMs: 20_000 });
    await (await site.bind()).say('p/d/report {"t":1}');
    assert.equal(await site.state('p/d'), 'online');
    await site.pass(15_000);
    component.connect('c').say('p/d/report', { t: 2 });
    const { properties } = await site.settle(site.node('a').devices.read('p/d'));
    assert.deepEqual([properties, await site.state('p/d')], [{ t: 2 }, 'online']);
  });
});
