/** Statements of the guide to bridges that belong to no other test. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { parse } from 'yaml';
import { textToBytes } from '../../../src/base/text.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { settleLoading } from '../../settle-loading.ts';
import { runRuleText } from '../rules/cluster-rules.ts';
import { BridgeLab } from './bridge-lab.ts';
import { EndRig } from './connectors/connector-rig.ts';

describe('a bridge, as its guide says', () => {
  it('sends only the hot boilers of the example, and receives its commands', async () => {
    const { forwards, subscription } = parse(readNamedBlock('docs/guide/bridges.md', 'cloud')) as Record<
      string,
      unknown
    >;
    const lab = await new BridgeLab().open();
    const commands: string[] = [];
    lab.node.bus.subscribe('/command/**', ({ topic }) => void commands.push(topic));
    lab.targets[0].retained = ['plant-7/commands/stop'];
    await lab.apply({ forwards, subscription });
    for (const temperature of [90, 91]) {
      lab.node.bus.publish('/device/boiler/b1/message/property/report', { properties: { temperature } });
    }
    await lab.cluster.pass(1000);
    assert.deepEqual(
      [lab.arrivals.map(({ packet, text }) => `${packet.topic} ${text}`), commands, lab.targets[0].filters],
      [['plant-7/hot/b1 {"device":"b1","celsius":91}'], ['/command/stop'], ['plant-7/commands/+']],
    );
  });

  it('skips the topics that where excludes, and preserves the topics of MQTT clients', async () => {
    const where = '!topic.startsWith("/plant/debug/")';
    const lab = await new BridgeLab().open({
      forwards: [{ from: '/plant/**', where }, '/mqtt/a/**', { localTopic: 'b/#' }],
    });
    for (const topic of ['/plant/debug/x', '/plant/x', '/mqtt/a/x', '/mqtt/b/x']) {
      lab.node.bus.publish(topic, textToBytes('1'));
    }
    await lab.cluster.pass(500);
    assert.deepEqual(
      lab.arrivals.map(({ packet }) => packet.topic),
      ['plant/x', 'a/x', 'b/x'],
    );
  });

  it('publishes nothing on the bus when it connects, loses its server and fails over', async () => {
    const lab = await new BridgeLab().open();
    const topics: string[] = [];
    lab.node.bus.subscribe('/**', ({ topic }) => void topics.push(topic));
    await lab.apply({ server: 'tcp://t2', backup_server: [], forwards: ['/other'] }, 'second');
    lab.targets[0].set('stopped');
    lab.publish(1);
    await lab.cluster.until(() => lab.arrivals.some(({ target }) => target === 't1'));
    await lab.cluster.pass(5000);
    assert.equal(topics.length, 1, topics.join());
  });

  it('sends to one of its servers, and a second bridge to another one', async () => {
    const lab = await new BridgeLab().open();
    await lab.apply({ server: 'tcp://t2', backup_server: [] }, 'second');
    lab.publish(1);
    await lab.cluster.pass(2000);
    assert.deepEqual(lab.arrivals.map(({ target }) => target).toSorted(), ['t0', 't2']);
  });

  it('forwards what another bridge has received', async () => {
    const lab = await new BridgeLab().open();
    lab.targets[2].retained = ['in/a'];
    const subscription = [{ remoteTopic: 'in/#', to: '/plant/passed' }];
    await lab.apply({ server: 'tcp://t2', backup_server: [], forwards: [], subscription }, 'second');
    await lab.cluster.pass(2000);
    assert.deepEqual(
      lab.arrivals.map(({ target, packet }) => `${target} ${packet.topic}`),
      ['t0 plant/passed'],
    );
  });

  it('accepts the message of a rule step, whose result is null', async () => {
    const lab = await new BridgeLab().open();
    const steps = '[{ name: n, bridge: up, select: 7 }, { to: /plant/a, select: [n] }]';
    await lab.cluster.settle(runRuleText(lab.node, `name: r\nfrom: /in\nsteps: ${steps}`));
    lab.node.bus.publish('/in', 1);
    await lab.cluster.pass(1000);
    assert.deepEqual(lab.texts, ['7', '[null]']);
  });

  it('gets the labels of a device from a rule', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, node } = lab;
    await cluster.settle(node.devices.put('p/a', { labels: { site: 'north' } }));
    const text = 'name: r\nfrom: /device/p/{device}/message/**\nselect: { report: value, labels: labels }\nbridge: up';
    await cluster.settle(runRuleText(node, text));
    node.bus.publish('/device/p/a/message/property/report', { properties: { t: 1 } });
    await cluster.pass(2000);
    assert.deepEqual(lab.texts, ['{"report":{"properties":{"t":1}},"labels":{"site":"north"}}']);
  });

  it('sends to the MQTT broker of another cluster', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, node } = lab;
    const far = await cluster.settle(cluster.start('far', { label: 'far', seeds: [] }));
    const broker = createMqttBroker(far, { listen: 'mqtt://far:1883', slots: 4, logins: [{ kind: 'anonymous' }] });
    await settleLoading(cluster.simulator, broker.start());
    await cluster.pass(6000);
    const topics: string[] = [];
    far.bus.subscribe('/mqtt/plant/*', ({ topic }) => void topics.push(topic));
    await cluster.settle(lab.startOn('a', { server: 'tcp://far:1883', backup_server: [] }, 'second'));
    node.bus.publish('/plant/x', 1);
    await cluster.pass(3000);
    assert.deepEqual(topics, ['/mqtt/plant/x']);
  });

  it('has a queue of 1 GiB, and with one replica stops while that node is down', async () => {
    const lab = await new BridgeLab(['a', 'b']).open();
    const { cluster } = lab;
    const { definition, home: leader } = await cluster.settle(
      (await cluster.settle(lab.node.streams.open('bridge.up'))).info(),
    );
    assert.equal(definition.retention?.bytes, 2 ** 30);
    cluster.kill(leader, 'reset');
    lab.publish(1);
    await cluster.pass(30_000);
    assert.deepEqual(lab.texts, []);
    await cluster.settle(cluster.start(leader, { data: 'data' }));
    await cluster.settle(lab.startOn(leader, {}));
    await cluster.until(() => lab.texts.includes('1'));
  });

  for (const [queue, first, last] of [
    [{}, true, false],
    [{ whenFull: 'drop-oldest' }, false, true],
  ] as const) {
    it(`keeps its ${first ? 'oldest' : 'newest'} messages in a full queue with ${JSON.stringify(queue)}`, async () => {
      const lab = await new BridgeLab().open({ queue: { messages: 3, ...queue } });
      await lab.cluster.settle(lab.node.bridges.pause('up'));
      for (let count = 0; count < 12; count += 1) {
        lab.publish(1);
        await lab.cluster.pass(500);
      }
      await lab.cluster.settle(lab.node.bridges.resume('up'));
      await lab.cluster.pass(2000);
      assert.deepEqual([lab.texts.includes('2'), lab.texts.includes('12')], [first, last], lab.texts.join());
    });
  }

  it('stores a sent message before send returns, waits for no server, and does not publish it', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, node } = lab;
    const listener = node.bus.subscribe('/plant/**', () => undefined);
    await cluster.settle(node.bridges.pause('up'));
    await cluster.settle(node.bridges.send('up', '/plant/a', 1));
    cluster.failPower('a');
    await cluster.startAll({ data: 'data' });
    await lab.apply();
    await cluster.settle(lab.node.bridges.resume('up'));
    await cluster.pass(1000);
    assert.deepEqual([lab.texts, listener.stats.received], [['1'], 0]);
  });
});

describe('the scheme of a bridge', () => {
  const rig = new EndRig();

  it('determines whether it starts with a TLS handshake or with CONNECT', async () => {
    const firstBytes: unknown[] = [];
    const server = createServer((socket) =>
      socket.once('data', (bytes) => {
        firstBytes.push(bytes[0]);
        socket.destroy();
      }),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    rig.onEnd(() => server.close());
    const { port } = server.address() as AddressInfo;
    for (const scheme of ['mqtts', 'mqtt']) {
      await rig.test({ server: `${scheme}://127.0.0.1:${port}`, forwards: ['/a'] });
    }
    assert.deepEqual(firstBytes, [0x16, 0x10]);
  });
});
