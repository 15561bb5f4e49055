import assert from 'node:assert/strict';
import { checkBridgeEnd } from '../../src/testing/index.ts';
import { checkContract } from '../features/bridges/contract/contract.ts';
import { assertExactlyOnce, EndRig, guideFile, tlsFiles } from '../features/bridges/connectors/connector-rig.ts';
import { eventually } from '../integration/process-fixture.ts';
import { skipBecause } from './needs.ts';
import { buildStandIn, StandIn } from './rocketmq/stand-in.ts';

describe("a bridge to RocketMQ's classic protocol, with Apache's network layer and store", function classicBridge() {
  this.timeout(600_000);
  const rig = new EndRig();
  const login = { username: 'plant', password: 'secret' };
  let server: StandIn;
  let remove: (() => Promise<void>) | undefined;

  before(async function start() {
    const build = buildStandIn();
    if ('missing' in build) skipBecause(this, build.missing);
    server = new StandIn(build.classPath);
    remove = () => server.remove();
    await server.start();
  });
  after(() => remove?.());

  const address = () => ({ server: `rocketmq-namesrv://127.0.0.1:${server.namePort}`, ...login });
  const forwardTo = (topic: string) => ({ ...address(), forwards: [{ from: '/out/**', remoteTopic: topic }] });
  const readFrom = (topic: string) => ({
    ...address(),
    group: topic,
    subscription: [{ remoteTopic: topic, to: '/in' }],
  });
  const valuesOf = async (topic: string) => (await server.read(topic)).map(({ body }): unknown => JSON.parse(body));

  checkBridgeEnd(
    { describe, it },
    'RocketMQ, classic',
    async () => {
      const [out, back] = [await server.createTopic(), await server.createTopic()];
      return {
        ...rig.fixture,
        fields: { ...forwardTo(out), ...readFrom(back) },
        stored: async () =>
          (await server.read(out)).map(({ properties, body }) => ({
            id: properties['scalebus-id'] ?? '',
            value: JSON.parse(body),
          })),
        refused: 'x'.repeat(200_000),
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => server.hang(isHanging),
        put: (values) => server.put(back, values),
      };
    },
    { receives: true },
  );

  checkContract('rocketmq classic', rig, async () => {
    const topics = { first: await server.createTopic(), second: await server.createTopic() };
    await server.fail('puzzle');
    return {
      fields: address(),
      forward: (place) => ({ remoteTopic: topics[place] }),
      stored: (place) => valuesOf(topics[place]),
      poison: { n: -1, text: 'puzzle' },
      refuse: (isRefusing) => server.fail(isRefusing ? '' : undefined),
      refusal: /the plugin has failed/,
      stall: (isStalled) => server.hang(isStalled),
      kill: () => server.kill(),
      // All later tests get binary headers.
      start: () => server.start('ROCKETMQ'),
    };
  });

  it('runs the file of the guide, over TLS', async () => {
    await server.createTopic(4, 'readings');
    await server.createTopic(4, 'orders');
    await server.put('orders', ['new'], { tag: 'created' });
    await server.put('orders', ['done'], { tag: 'paid' });
    const orders = rig.collect('/orders');
    const { fields } = guideFile('rocketmq', 'plant', server.namePort);
    await rig.start({ ...fields, ...login, tls: { cacertfile: tlsFiles.ca } });
    await rig.report('锅炉 1', { temperature: 20 });
    await rig.until(({ counters }) => counters.delivered === 1 && orders.length > 0);
    const [{ KEYS, TAGS, __SHARDINGKEY: group, UNIQ_KEY: id = '' } = {}] = (await server.read('readings')).map(
      ({ properties }) => properties,
    );
    assert.deepEqual([KEYS, group, TAGS, orders], ['锅炉 1', '锅炉 1', 'boiler', ['done']]);
    assert.match(id, /^01[\dA-F]{32}$/);
  });

  it('reports what is wrong with a certificate, a port, a topic or a login', async () => {
    const fields = forwardTo(await server.createTopic());
    const cases = [
      [{ tls: true }, /certificate/],
      [{ server: `rocketmq-namesrv://127.0.0.1:${server.brokerPort}` }, /is not a name server/],
      [forwardTo('missing'), /has no topic missing: create it/],
      [{ password: 'expired' }, /check signature failed/],
    ] as const;
    for (const [wrong, error] of cases) {
      await rig.start({ ...fields, ...wrong });
      await rig.fails(error);
    }
    const proxy = `rocketmq://127.0.0.1:${server.brokerPort}`;
    await assert.rejects(rig.start({ ...fields, backupServer: proxy }), /only name servers, or only proxies/);
    await assert.rejects(rig.start({ ...readFrom('orders'), server: proxy }), /only sends: give the name servers/);
  });

  it('reads bodies that Java has compressed, with key and headers', async () => {
    const topic = await server.createTopic();
    const codecs = ['ZLIB', 'LZ4', 'ZSTD'];
    const value = Array.from({ length: 20_000 }, (_, n) => `reading ${n % 700}`);
    for (const codec of codecs) await server.put(topic, [value], { codec, tag: 'a' });
    const got: unknown[] = [];
    rig.node.bus.subscribe(
      `/rocketmq/${topic}/from-java`,
      (event) => void got.push([event.headers['codec'], event.headers['rocketmq-tag'], event.value]),
    );
    await rig.start({ ...readFrom(topic), subscription: [{ remoteTopic: topic, to: '/rocketmq/{topic}/{key}' }] });
    await eventually('all codecs', () => got.length === codecs.length);
    assert.deepEqual(
      got,
      codecs.map((codec) => [codec, 'a', value]),
    );
  });

  it('round-trips 100,000 records in order per key while the server is killed', async () => {
    const topic = await server.createTopic(8);
    const got: { position: string; key: string; value: unknown }[] = [];
    const distinct = new Set<unknown>();
    rig.node.bus.subscribe('/in', ({ value, headers }) => {
      got.push({ position: headers['scalebus-position'] ?? '', key: `/out/${Number(value) % 100}`, value });
      distinct.add(value);
    });
    const quick = { backoffMax: '500ms' };
    await rig.node.bridges.start('back', { ...readFrom(topic), ...quick });
    await rig.start({ ...forwardTo(topic), ...quick });
    await rig.sendThroughOutage(100_000, server);
    await eventually('all records are back', () => distinct.size === 100_000, 400_000);
    assertExactlyOnce(got, 100_000);
  });
});
