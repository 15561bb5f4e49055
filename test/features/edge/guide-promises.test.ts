/** The examples and statements of the guide to edges that belong to no other test. */
import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import { bytesToText } from '../../../src/base/text.ts';
import { createMqttBroker } from '../../../src/features/broker/mqtt-broker.ts';
import { SimMqttClient } from '../../testing/scenarios/broker/sim-mqtt-client.ts';
import { SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { SendWindow } from '../../../src/features/edge/send-window.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { runBlock } from '../../docs/run-block.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { settleLoading } from '../../settle-loading.ts';
import { runRuleText } from '../rules/cluster-rules.ts';
import { EdgePair } from './edge-pair.ts';

const page = 'docs/guide/edge.md';
const key = 'the key of every edge';
const serviceOf = (name: string) => defineService(name, { version: '1.0.0', methods: { run: call<void, string>() } });
const edgeOf = (name: string, hub: string): NodeOptions => ({
  data: 'data',
  label: name,
  seeds: [],
  edge: { hub: [`${hub}:7700`], key },
});

describe('an edge, as documented in its guide,', () => {
  it('has the permissions of the example through its role, and transfers the stream of the example', async () => {
    const cluster = new SimCluster(1, ['10.0.0.1', 'hall1']);
    const options = await runBlock<NodeOptions>(
      readNamedBlock(page, 'rights'),
      { createNode: (given: object) => given },
      'hub',
    );
    const hub = await cluster.settle(cluster.start('10.0.0.1', { ...options, seeds: [] }));
    const config = await cluster.settle(hub.streams.define('config'));
    for (const topic of ['/hall2/fan', '/hall1/fan']) await cluster.settle(config.append(1, { topic }));
    const createNode = (given: NodeOptions): object => ({
      start: () => cluster.start('hall1', { ...given, label: 'hall', seeds: [] }),
      get streams() {
        return cluster.node('hall1').streams;
      },
    });
    const printed: unknown[] = [];
    // The example reads for ever, so its output ends it.
    const text = `const run = async () => {\n${readNamedBlock(page, 'copy').replace(/console\.log\(.*\)/, 'return $&')}\n};`;
    const given = { createNode, console: { log: (...values: unknown[]) => printed.push(...values) } };
    await cluster.settle((await runBlock<() => Promise<unknown>>(text, given, 'run'))());
    assert.deepEqual(printed, ['/hall1/fan', 1]);

    const { rpc } = cluster.node('hall1');
    const [prices, machine] = [serviceOf('prices'), serviceOf('machine')];
    hub.rpc.register(prices, { run: () => 'hub' });
    rpc.register(prices, { run: () => 'edge' });
    rpc.register(machine, { run: () => 'machine' });
    await cluster.pass(1000);
    const answers = [rpc.client(prices).run(undefined, { tags: { edge: 'hub' } }), hub.rpc.client(machine).run()];
    assert.deepEqual(await cluster.settle(Promise.all(answers)), ['hub', 'machine']);
  });

  it('by default sends only the streams that the hub collects, and the hub does not publish their records', async () => {
    const pair = new EdgePair(2);
    await pair.start();
    const [hub, edge] = [pair.cluster.node('hub'), pair.cluster.node('edge')];
    const listeners = [hub.bus.subscribe('/up', () => undefined), edge.bus.subscribe('/down', () => undefined)];
    hub.bus.respond('/ask', () => 1);
    hub.rpc.register(serviceOf('prices'), { run: () => 'hub' });
    for (const name of ['edge1', 'other']) {
      await pair.define('hub', name, { sources: [{ edge: name, stream: 'readings' }] });
    }
    await pair.define('edge', 'readings', { topics: ['/up'] });
    edge.bus.publish('/up', 1);
    hub.bus.publish('/down', 2);
    await pair.cluster.pass(5000);
    assert.deepEqual(
      [
        await pair.values('hub', 'edge1'),
        await pair.values('hub', 'other'),
        listeners.map(({ stats }) => stats.received),
      ],
      [[1], [], [0, 0]],
    );
    await assert.rejects(pair.settle(edge.bus.request('/ask', 1)), { code: 'no-responders' });
    await assert.rejects(pair.settle(edge.rpc.client(serviceOf('prices')).run()), { code: 'no-responders' });
  });

  it('sends plain MQTT messages to the stream of the hub if its stream has the topic /mqtt/**', async () => {
    const pair = new EdgePair(6);
    const { cluster } = pair;
    await pair.start();
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    await pair.define('edge', 'readings', { topics: ['/mqtt/**'] });
    const listener = cluster.node('hub').bus.subscribe('/mqtt/room/*', () => undefined);
    const broker = createMqttBroker(cluster.node('edge'), {
      listen: 'mqtt://edge:1883',
      slots: 4,
      logins: [{ kind: 'anonymous' }],
    });
    await settleLoading(cluster.simulator, broker.start());
    await cluster.pass(6000);
    const client = new SimMqttClient(cluster, { clientId: 'c', clean: true });
    client.connect('edge');
    await cluster.pass(1000);
    client.publish('room/1', 'on', 1);
    await cluster.pass(5000);
    const values = await pair.values('hub', 'all');
    const texts = values.map((value) => (value instanceof Uint8Array ? bytesToText(value) : value));
    assert.deepEqual([texts, listener.stats.received], [['on'], 0]);
  });

  it('runs its own rules while disconnected, and gets neither the missed live traffic nor resources of the hub', async () => {
    const account = { subscribe: ['/news'], answer: ['/ask'] };
    const pair = new EdgePair(3, { account, hubNode: { registry: true } });
    const { cluster } = pair;
    await pair.start();
    const [hub, edge] = [cluster.node('hub'), cluster.node('edge')];
    await pair.settle(hub.resources.apply([{ file: 'f', text: 'kind: rule\nname: hub\nfrom: /in\nto: /out/hub' }]));
    await pair.settle(runRuleText(edge, 'name: own\nfrom: /in\nalarm: { raise: value }'));
    const seen: string[] = [];
    edge.bus.subscribe(['/news', '/out/*', '/alarm/**'], ({ topic }) => void seen.push(topic));
    edge.bus.respond('/ask', () => 1);
    await cluster.pass(3000);
    cluster.network.faults.isolate('edge');
    await cluster.pass(40_000);
    hub.bus.publish('/news', 1);
    edge.bus.publish('/in', true);
    await assert.rejects(pair.settle(hub.bus.request('/ask', 1)), { code: 'no-responders' });
    await cluster.pass(1000);
    assert.deepEqual(seen.splice(0), ['/alarm/own/all']);
    cluster.network.faults.heal();
    await cluster.pass(20_000);
    assert.deepEqual([(await pair.settle(hub.bus.request('/ask', 1))).value, seen], [1, []]);
  });

  it('has its own device labels and settings, which it can change while disconnected @slow', async () => {
    const pair = new EdgePair(7, { account: { publish: ['/device/**'], answer: ['/device/**'] } });
    const { cluster } = pair;
    await pair.start();
    const [hub, edge] = [cluster.node('hub'), cluster.node('edge')];
    const fleet = new SimFleet(cluster);
    await pair.settle(fleet.open(edge));
    await pair.settle(hub.devices.put('p/a', { labels: { site: 'hub' } }));
    fleet.connect('edge', 'p/a').subscribe();
    await cluster.pass(3000);
    cluster.network.faults.isolate('edge');
    await cluster.pass(40_000);
    await pair.settle(edge.devices.put('p/a', { labels: { floor: '2' }, settings: { limit: 90 } }));
    const read = async ({ devices }: typeof hub): Promise<unknown[]> => {
      const { state, labels, settings } = await pair.settle(devices.get('p/a'));
      return [state, labels, settings?.['limit']];
    };
    const atEdge = ['online', { floor: '2' }, 90];
    assert.deepEqual(await read(edge), atEdge);
    cluster.network.faults.heal();
    await cluster.pass(60_000);
    assert.deepEqual([await read(edge), await read(hub)], [atEdge, ['online', { site: 'hub' }, undefined]]);
  });

  it('reaches another edge through the hub if its permissions allow it, and can be a hub itself', async () => {
    const cluster = new SimCluster(4, ['hub']);
    const accounts = { e1: { key, publish: ['/x'] }, e2: { key, subscribe: ['/x'] }, e3: key };
    const hub = await cluster.settle(cluster.start('hub', { data: 'data', accounts }));
    for (const name of ['e1', 'e2', 'e3']) {
      await cluster.settle(cluster.start(name, { ...edgeOf(name, 'hub'), accounts: { far: key } }));
    }
    const far = await cluster.settle(cluster.start('far', edgeOf('far', 'e3')));
    const sources = [{ edge: '*', stream: 'readings' }];
    const all = await cluster.settle(hub.streams.define('all', { sources }));
    await cluster.settle(cluster.node('e3').streams.define('readings', { sources }));
    await cluster.settle((await cluster.settle(far.streams.define('readings'))).append(7));
    const seen: string[] = [];
    for (const name of ['e2', 'e3']) cluster.node(name).bus.subscribe('/x', () => void seen.push(name));
    await cluster.pass(5000);
    cluster.node('e1').bus.publish('/x', 1);
    await cluster.pass(5000);
    assert.deepEqual([seen, (await cluster.settle(all.info())).next], [['e2'], 2]);
  });

  it('drops a silent connection to its only address after 30 to 35 s', async () => {
    const pair = new EdgePair(5);
    await pair.start();
    await pair.define('edge', 'readings');
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    await pair.append('edge', 'readings', [1]);
    await pair.cluster.pass(200);
    pair.cluster.network.faults.isolate('hub');
    const isLostAfter = async (durationMs: number): Promise<boolean> => {
      await pair.cluster.pass(durationMs);
      return (await pair.info('edge', 'readings')).upstream?.[0]?.unknownSinceMs !== undefined;
    };
    assert.deepEqual([await isLostAfter(29_000), await isLostAfter(6500)], [false, true]);
  });

  it('sends 4 MiB before it waits for an acknowledgement', async () => {
    const window = new SendWindow();
    for (const next of [1, 2, 3, 4]) assert.equal(await window.reserve(next, 2 ** 20), true);
    const further = window.reserve(5, 1);
    window.close();
    assert.equal(await further, false);
  });
});
