import assert from 'node:assert/strict';
import { createGateway, type NodeGatewayOptions } from '../../../src/features/devices/api/gateway.ts';
import { createMqttGateway } from '../../../src/features/broker/mqtt-gateway.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { FakeComponent } from './fake-client.ts';

describe('a gateway on a node', () => {
  it('connects devices through any component, and counts them in the metrics of the node', async () => {
    const { cluster, node } = await running();
    const component = new FakeComponent();
    const gateway = createGateway(node, { component });
    await gateway.start();
    const reports: unknown[] = [];
    node.bus.subscribe('/device/meter/*/message/property/report', ({ value }) => void reports.push(value));
    const client = component.connect('c1');
    client.say('meter/m1/report', { kwh: 7 });
    client.say('meter/m1', 'x');
    assert.equal(reports.length, 1);
    assert.deepEqual(gateway.address, '127.0.0.1:1');
    const { counters, lastRefused } = gateway.stats();
    assert.deepEqual([counters.devices, counters.published, counters.messagesRefused], [1, 1, 1]);
    assert.equal(lastRefused?.topic, 'meter/m1');
    await cluster.settle(gateway.stop(), 1000);
  });

  it('shares its devices with the other gateways of the node', async () => {
    const { node } = await running();
    const components = [new FakeComponent(), new FakeComponent()];
    const gateways = components.map((component) => createGateway(node, { component: async () => component }));
    assert.throws(() => gateways[0]?.address, { code: 'not-started' });
    for (const gateway of gateways) await gateway.start();
    const [first, second] = components.map((component) => component.connect('c1'));
    assert.equal(first?.ask('meter/m1/command/+'), 'granted');
    assert.equal(second?.ask('meter/m1/command/+'), 'granted');
    assert.equal(first.closed, 'taken-over');
    assert.deepEqual(
      gateways.map((gateway) => gateway.stats().counters.devices),
      [0, 1],
    );
  });

  it('has its own quotas, independent of other gateways of the node', async () => {
    const { node } = await running();
    const small = new FakeComponent();
    const large = Object.assign(new FakeComponent(), { local: { host: '127.0.0.1', port: 2 } });
    await createGateway(node, { component: small, quotas: { connectionsMax: 1, messagesPerSecondMax: 1 } }).start();
    await createGateway(node, { component: large, quotas: { messagesPerSecondMax: 100 } }).start();
    const [other, own] = [large.connect('other'), small.connect('own')];
    assert.equal(own.closed, undefined);
    const isRefused = [own, other, own].map((one) => one.say(`meter/${one.clientId}/report`, {}) === 'overloaded');
    assert.deepEqual(isRefused, [false, false, true]);
  });

  it('passes the parts of the node to a component factory', async () => {
    const { node } = await running();
    const given: unknown[] = [];
    const component: NodeGatewayOptions['component'] = ({ clock, deviceConnections, logger }) => {
      given.push(
        clock === node.parts.clock,
        deviceConnections === node.parts.deviceConnections,
        logger === node.parts.logger,
      );
      return new FakeComponent();
    };
    await createGateway(node, { component }).start();
    assert.deepEqual(given, [true, true, true]);
  });

  it('stops when its node stops', async () => {
    const { cluster, node } = await running();
    const component = new FakeComponent();
    await createGateway(node, { component }).start();
    const [host = ''] = node.address.split(':');
    const mqtt = createMqttGateway(node, { listen: `${host}:1883`, insecure: true });
    await mqtt.start();
    const client = component.connect('c1');
    await cluster.settle(node.stop(), 20_000);
    assert.equal(client.closed, 'stopping');
    await cluster.settle(mqtt.stop(), 1000);
  });

  it('rejects the start on a node that has stopped meanwhile', async () => {
    const { cluster, node } = await running();
    const gateway = createGateway(node, { component: new FakeComponent() });
    await cluster.settle(node.stop(), 20_000);
    await assert.rejects(gateway.start(), { code: 'stopped' });
  });

  it('needs a component', async () => {
    const { node } = await running();
    for (const options of [{}, { component: {} }, { component: 'mqtt' }]) {
      assert.throws(
        () => createGateway(node, options as never),
        /option component: (it is missing; )?give a network component/,
      );
    }
  });
});

async function running(): Promise<{ cluster: SimCluster; node: Awaited<ReturnType<SimCluster['start']>> }> {
  const cluster = new SimCluster(7, ['n1']);
  return { cluster, node: await cluster.settle(cluster.start('n1'), 20_000) };
}
