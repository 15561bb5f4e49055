import assert from 'node:assert/strict';
import { BridgeLab } from './bridge-lab.ts';

describe('the delivery of a bridge', function () {
  this.timeout(120_000);

  it('dead-letters only the messages that cannot be delivered, and replays them with their ids', async () => {
    const lab = await new BridgeLab().open({ forwards: [{ from: '/plant/*', value: 'value.text' }] });
    const { cluster, node, targets } = lab;
    targets[0].chooseReasonCode = ({ topic }) => (topic === 'plant/secret' ? 0x99 : 0);
    node.bus.publish('/plant/a', { other: 1 });
    node.bus.publish('/plant/a', { text: 'x'.repeat(20_000) });
    void node.bridges.send('up', '/plant/secret', { text: 'refused' }, { id: 'order 1' });
    node.bus.publish('/plant/a', { text: 'good' });
    assert.ok((await lab.time(() => lab.texts.includes('good'))) < 100);
    await cluster.pass(1000);
    assert.match((await lab.deadReasons()).join('\n'), /^mapping: value.text.*\ntoo-large: .*\nrefused: .*code 0x99/);
    assert.match(lab.logged.join(), /has given up a message/);
    targets[0].chooseReasonCode = () => 0;
    for (const count of [3, 2]) {
      assert.equal(await cluster.settle(node.bridges.replay('up')), count);
      await cluster.pass(1000);
    }
    assert.deepEqual([lab.texts, lab.arrivals[1]?.id], [['good', 'refused'], 'order 1']);
    assert.equal((await lab.info()).counters.dropped.mapping, 3);
  });

  it('finishes the write of a dead letter when its node stops, so that the message is not sent again', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, targets } = lab;
    let refusals = 0;
    targets[0].chooseReasonCode = () => ((refusals += 1), 0x99);
    cluster.disk('a').faults.delayMaxMs = 100;
    lab.publish(1);
    await cluster.until(() => refusals === 1);
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', { data: 'data' }));
    await lab.apply();
    await cluster.pass(10_000);
    assert.deepEqual([(await lab.deadReasons()).length, refusals], [1, 1]);
  });

  it('does not forward the internal order header of a report', async () => {
    const lab = await new BridgeLab().open();
    lab.node.bus.publish('/plant/a', 1, { headers: { site: 'north', 'scalebus-order': '1 1' } });
    await lab.time(() => lab.arrivals.length > 0);
    const { site, 'scalebus-order': order } = lab.arrivals[0]?.packet.properties?.userProperties ?? {};
    assert.deepEqual([site, order], ['north', undefined]);
  });

  it('blocks only the key of a message that is being retried', async () => {
    const lab = await new BridgeLab().open({ retry: { attempts: 3, backoff: '1s' } });
    lab.targets[0].chooseReasonCode = ({ payload }) => (payload.toString() === '1' ? 0x97 : 0);
    lab.publish(1, 2);
    await lab.cluster.pass(100);
    lab.publish(3, 2);
    await lab.cluster.pass(100);
    assert.deepEqual(lab.texts, ['2', '4']);
    await lab.cluster.pass(4000);
    const { dropped, delivered } = (await lab.info()).counters;
    assert.deepEqual([dropped.attempts, delivered], [1, 3]);
  });

  it('blocks no other bridge when its password has expired, and never exposes the password @slow', async () => {
    const lab = await new BridgeLab().open();
    const { cluster, node } = lab;
    const link = { send: () => Promise.resolve([]), close: () => Promise.resolve() };
    node.bridges.defineEnd('own', {
      configure: () => ({
        connect: ({ password }) =>
          password === 'new' ? Promise.resolve(link) : Promise.reject(new Error(`${password} has expired`)),
      }),
    });
    process.env['BRIDGE_TEST'] = 'hunter2';
    try {
      await lab.apply(
        { server: 'own://t1', backup_server: 'own://me:hunter3@t2/?token=hunter4', password: { env: 'BRIDGE_TEST' } },
        'other',
      );
      lab.publish(5);
      assert.ok((await lab.time(() => lab.texts.length === 5)) < 100);
      await cluster.pass(600_000);
      const info = await lab.info('other');
      assert.deepEqual([info.counters.waiting, info.parts[0]?.servers[0]?.error], [5, '*** has expired']);
      assert.doesNotMatch(JSON.stringify([info, lab.logged]), /hunter/);
      process.env['BRIDGE_TEST'] = 'new';
      await cluster.pass(30_000);
      assert.equal((await lab.info('other')).counters.delivered, 5);
    } finally {
      delete process.env['BRIDGE_TEST'];
    }
  });

  it('acknowledges according to its ack mode', async () => {
    const lab = await new BridgeLab(['a', 'b']).open({ ack: 'received' });
    const { cluster, node, targets } = lab;
    const sendAll = (): Promise<unknown> =>
      Promise.all(cluster.running.map((name) => cluster.node(name).bridges.send('up', '/alarm', 1)));
    await cluster.settle(node.bridges.pause('up'));
    // No simulated time passes here.
    await sendAll();
    await lab.apply({ ack: 'stored' });
    await cluster.settle(sendAll());
    assert.equal((await lab.info()).counters.waiting, 4);
    await lab.apply({ ack: 'delivered' });
    await assert.rejects(cluster.settle(sendAll()), { code: 'deadline-exceeded' });
    await cluster.settle(node.bridges.resume('up'));
    await cluster.settle(sendAll());
    assert.equal(lab.texts.length, 8);
    targets[0].chooseReasonCode = () => 0x99;
    await assert.rejects(cluster.settle(sendAll()), { code: 'rejected' });
  });

  it('accepts messages from a node that does not run it', async () => {
    const lab = await new BridgeLab().open();
    const { bridges } = await lab.cluster.settle(lab.cluster.start('b'));
    await lab.cluster.settle(bridges.send('up', '/alarm', 'fire'));
    await assert.rejects(lab.cluster.settle(bridges.send('down', '/alarm', 1)), { code: 'not-found' });
    await lab.cluster.until(() => lab.texts.includes('fire'));
  });

  it('keeps its queue and its paused state across a power failure and a change of server', async () => {
    const lab = await new BridgeLab().open();
    const { cluster } = lab;
    await cluster.settle(lab.node.bridges.pause('up'));
    lab.publish(5);
    await cluster.pass(100);
    cluster.failPower('a');
    await cluster.startAll({ data: 'data' });
    await lab.apply({ server: 'tcp://t2', queue: { bytes: '2GB' } });
    assert.equal((await lab.info()).state, 'paused');
    await cluster.settle(lab.node.bridges.resume('up'));
    await cluster.pass(1000);
    assert.deepEqual([lab.texts.length, lab.arrivals[0]?.target], [5, 't2']);
  });

  for (const whenFull of ['drop-oldest', 'refuse']) {
    it(`counts the messages that a full queue drops: ${whenFull} @slow`, async () => {
      const lab = await new BridgeLab().open({ queue: { messages: 10, whenFull } });
      await lab.cluster.settle(lab.node.bridges.pause('up'));
      for (let count = 0; count < 30; count += 1) {
        lab.publish(1);
        await lab.cluster.pass(500);
      }
      await lab.cluster.settle(lab.node.bridges.resume('up'));
      await lab.cluster.pass(2000);
      const { counters, intake } = await lab.info();
      assert.ok(lab.texts.length <= 11);
      assert.equal(whenFull === 'refuse' ? intake.missed : counters.dropped['queue-limit'], 30 - lab.texts.length);
      lab.publish(1);
      await lab.cluster.until(() => lab.texts.includes('31'));
    });
  }

  it('waits for a batch to fill, and respects its rate limit', async () => {
    const lab = await new BridgeLab().open({ rate: 100, batch: { wait: '300ms' } });
    lab.publish(1);
    assert.equal(Math.round((await lab.time(() => lab.texts.length === 1)) / 100), 3);
    lab.publish(510);
    assert.equal(Math.round((await lab.time(() => lab.texts.length === 511)) / 100), 50);
  });

  it('maps topics and values, once for each forward', async () => {
    const lab = await new BridgeLab().open({
      forwards: [
        { local_topic: '+/hall/#', remote_topic: '#/of/+', prefix: 'site/', suffix: '/v1' },
        {
          from: '/mqtt/{line}/**',
          where: 'value.c > 30',
          remote_topic: 'hot/{line}',
          value: { f: 'value.c * 2' },
          retain: true,
          qos: 0,
        },
      ],
    });
    for (const text of ['{"c": 20}', '{"c": 40}']) {
      lab.node.bus.publish('/mqtt/7/hall/a/b', new TextEncoder().encode(text), {
        headers: { 'scalebus-route': 'event 5 ' },
      });
    }
    await lab.cluster.pass(500);
    assert.deepEqual(
      lab.arrivals.map(({ text, packet }) => `${packet.topic} ${packet.qos} ${packet.retain} ${text}`),
      ['site/a/b/of/7/v1 1 false {"c": 20}', 'site/a/b/of/7/v1 1 false {"c": 40}', 'hot/7 0 true {"f":80}'],
    );
    assert.equal((await lab.info()).intake.filtered, 1);
  });
});
