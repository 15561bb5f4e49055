import assert from 'node:assert/strict';
import { WebSocket } from 'ws';
import { connect } from '../../../src/clients/browser/connect.ts';
import { createMqttGateway } from '../../../src/index.ts';
import { key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { codeOf } from '../real-brokers.ts';
import { Site } from './site.ts';
import { tryEach } from './way.ts';

describe('the quotas for what a login holds open', function suite() {
  this.timeout(60_000);
  let site: Site;
  before(async () => {
    site = new Site();
    await site.start();
  });
  after(() => site.stop());

  /** Two clients of one login share two devices, and a client that leaves makes space. */
  async function tryDevices(username: string, url?: string): Promise<void> {
    const [one, two] = [await site.connect({ username }, url), await site.connect({ username }, url)];
    const report = async (client: typeof one, id: string): Promise<boolean> =>
      (await codeOf(client.publishAsync(`boiler/${username}-${id}/report`, '{}', { qos: 1 }))) !== 0x97;
    assert.equal(await report(one, 'a'), true);
    assert.deepEqual(await tryEach(['b', 'c', 'b'], (id) => report(two, id)), [true, false, true]);
    await one.endAsync();
    await eventually('there is room', () => report(two, 'c'));
  }

  it('limit the devices of an account at the broker, by its role', async () => {
    const text = '{ kind: role, name: small, publish: ["/mqtt/**"], quotas: { devicesMax: 2 } }';
    await site.node.resources.apply([{ file: 'role.yaml', text }]);
    const rights = { roles: ['small'], subscribe: [] };
    await site.putAccount('fleet', rights);
    await tryDevices('fleet');
  });

  it('limit the devices and connections of a login at a gateway', async () => {
    const gateway = createMqttGateway(site.node, {
      listen: '127.0.0.1:0',
      quotas: { devicesMax: 2, connectionsMax: 2 },
    });
    await gateway.start();
    const url = `mqtt://${gateway.address}`;
    await tryDevices('hall', url);
    await site.connect({ username: 'hall' }, url);
    await Promise.allSettled([site.connect({ username: 'hall' }, url)]);
    await eventually('the third has gone', () => gateway.stats().network['clients'] === 2);
    assert.match(site.node.metricsText(), /scalebus_quota_refusals_total\S+connectionsMax\S+ 1/);
  });

  it('limit the patterns and connections of a browser', async () => {
    await site.putAccount('ann', {
      subscribe: ['/**'],
      view: ['cluster'],
      quotas: { filtersMax: 2, connectionsMax: 1 },
    });
    const client = await connect(site.console.url, { user: 'ann', password: key, WebSocket, onError: () => undefined });
    site.onEnd(() => client.close());
    await client.subscribe('/a/x,y', () => undefined).ready();
    await assert.rejects(client.subscribe('/b', () => undefined).ready(), /the quota filtersMax of ann is 2/);
    assert.equal(await site.console.as('ann').status('live?topic=/a'), 429);
  });
});
