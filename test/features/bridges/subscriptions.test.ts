import assert from 'node:assert/strict';
import type { BusEvent } from '../../../src/cluster/bus/api.ts';
import { derivedHeader } from '../../../src/cluster/access/system-names.ts';
import { metaHeader } from '../../../src/cluster/rpc/context-meta.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { ReceivedMessage } from '../../../src/features/bridges/api/bridge.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { BridgeLab } from './bridge-lab.ts';

/** A bridge whose server sends back all that it gets. */
async function openEcho(fields: Record<string, unknown>) {
  const lab = await new BridgeLab(['a']).open();
  const delivers: ((batch: readonly ReceivedMessage[]) => Promise<void>)[] = [];
  const deliver = (batch: readonly ReceivedMessage[]): Promise<unknown> =>
    Promise.all(delivers.map((one) => one(batch)));
  const sent: Pick<ReceivedMessage, 'headers'>[] = [];
  lab.node.bridges.defineEnd('echo', {
    configure: () => ({
      connect: () =>
        Promise.resolve({
          send: (batch) => (sent.push(...batch), deliver(batch).then(() => [])),
          receive: (one) => Promise.resolve(void delivers.push(one)),
          close: () => Promise.resolve(),
        }),
    }),
  });
  await lab.apply({ server: 'echo://t0', backup_server: [], ...fields });
  await lab.cluster.pass(100);
  return { lab, deliver, sent };
}

function message(text: string): ReceivedMessage {
  return { route: 0, topic: 'cmd/7', payload: new TextEncoder().encode(text), headers: { 'scalebus-id': text } };
}

describe('the subscriptions of a bridge', function () {
  this.timeout(120_000);

  it('acknowledge after the handler, skip duplicates, and dead-letter failed messages', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: "/in/{topic.split('/')[1]}", decode: 'json' }] });
    const { cluster, node } = lab;
    const stream = await cluster.settle(node.streams.define('in', { topics: ['/in/7'] }));
    const failing = node.bus.subscribe('/in/7', ({ value }) => assert.notEqual(value, 2));
    await cluster.settle(deliver(['1', '1', '{', '2'].map(message)));
    assert.equal((await cluster.settle(stream.info())).next, 3);
    assert.deepEqual((await lab.info()).received, {
      published: 1,
      repeated: 1,
      dead: 2,
      unheard: 0,
      filtered: 0,
      looped: 0,
    });
    failing.stop();
    assert.equal(await cluster.settle(node.bridges.replay('up')), 2);
    assert.equal((await lab.info()).received.published, 2);
  });

  for (const ack of ['stored', 'received']) {
    it(`keep a message that nobody receives as a dead letter, until a replay finds a subscriber: ack ${ack}`, async () => {
      const { lab, deliver } = await openEcho({ ack, subscription: [{ to: '/in' }] });
      const { cluster, node } = lab;
      await cluster.settle(deliver(['1', '2'].map(message)));
      assert.deepEqual(await lab.deadReasons(), ['nobody subscribes to /in', 'nobody subscribes to /in']);
      assert.equal(await cluster.settle(node.bridges.replay('up')), 2);
      const got: unknown[] = [];
      node.bus.subscribe('/in', ({ value }) => void got.push(value));
      assert.equal(await cluster.settle(node.bridges.replay('up')), 2);
      assert.equal(await cluster.settle(node.bridges.replay('up')), 0);
      assert.deepEqual(got, [1, 2]);
    });
  }

  it('drop unheard messages with a warning before they would evict other dead letters', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in', decode: 'json' }] });
    const { cluster, node } = lab;
    const sendUnheard = async (count: number): Promise<void> => {
      for (let n = 0; n < count; n += 1) await cluster.settle(deliver([message(`"${'x'.repeat(1000)}"`)]));
    };
    const listWarnings = (): string[] =>
      healthOf(node)
        .listRaisedWarnings()
        .map(({ kind, subject }) => `${kind} ${subject}`);
    await cluster.settle(deliver([message('{')]));
    await cluster.settle(node.streams.update('bridge.up.dead', { retention: { bytes: 100_000 } }));
    await sendUnheard(100);
    const { dead, unheard } = (await lab.info()).received;
    assert.ok(dead > 10 && dead < 15, `${dead} dead letters`);
    assert.deepEqual([dead + unheard, listWarnings()], [101, ['lost bridge up, stream bridge.up.dead']]);
    await cluster.settle(deliver([message('[')]));
    assert.equal((await lab.deadReasons()).length, dead + 1, 'the limit does not apply to a failed message');

    // A replay that still finds no subscriber loses none of them.
    assert.equal(await cluster.settle(node.bridges.replay('up')), dead + 1);
    const subscription = node.bus.subscribe('/in', () => undefined);
    assert.equal(await cluster.settle(node.bridges.replay('up')), dead + 1);
    subscription.stop();
    await sendUnheard(1);
    assert.deepEqual([(await lab.info()).received.unheard, listWarnings()], [unheard, []]);
  });

  it('do not let a message choose the account that is charged for it', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in' }] });
    const got: unknown[] = [];
    lab.node.bus.subscribe('/in', ({ headers }) => void got.push(headers['mqtt-retain'], headers['mqtt-retainer']));
    await lab.cluster.settle(deliver([{ ...message('1'), headers: { 'mqtt-retain': '1', 'mqtt-retainer': 'anna' } }]));
    assert.deepEqual(got, ['1', undefined]);
  });

  it('strip the meta header from incoming messages, even in a dead letter', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in', decode: 'json' }] });
    const { cluster, node } = lab;
    const got: unknown[] = [];
    const note = ({ headers }: Pick<BusEvent, 'headers'>): void =>
      void got.push(headers[metaHeader], headers['scalebus-user']);
    node.bus.subscribe('/in', note);
    const headers = { [metaHeader]: '{"tenant":"other"}', 'scalebus-user': 'anna' };
    await cluster.settle(deliver(['1', '{'].map((text) => ({ ...message(text), headers }))));
    (await cluster.settle(node.streams.open('bridge.up.dead'))).consumer('all').handle(note);
    await cluster.until(() => got.length === 4);
    assert.deepEqual(got, [undefined, 'anna', undefined, 'anna']);
  });

  it('publish a reply as a new message if it names the edge of its cause, so that it may cross to that edge', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in', decode: 'json' }] });
    const got: unknown[] = [];
    lab.node.bus.subscribe('/in', ({ headers }) => void got.push(headers[derivedHeader]));
    await lab.cluster.settle(deliver([{ ...message('1'), headers: { via: 'hall1' } }, message('2')]));
    await lab.cluster.until(() => got.length === 2);
    assert.deepEqual(got, ['1', undefined]);
  });

  it('strip the meta header from outgoing messages', async () => {
    const { lab, sent } = await openEcho({});
    hostOf(lab.node).bus.publish('/plant/1', 1, { headers: { [metaHeader]: '{"tenant":"acme"}', unit: 'bar' } });
    await lab.cluster.until(() => sent.length === 1);
    assert.deepEqual([sent[0]?.headers?.[metaHeader], sent[0]?.headers?.['unit']], [undefined, 'bar']);
  });

  it('continue after messages that are too large for a dead letter @slow', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in', decode: 'json' }] });
    const headers = Object.fromEntries(Array.from({ length: 10 }, (_, n) => [`h${n}`, 'x'.repeat(8000)]));
    await lab.cluster.settle(
      deliver([
        { ...message('1'), headers },
        { ...message('2'), payload: new Uint8Array(2 ** 24) },
      ]),
    );
    assert.equal((await lab.info()).received.dead, 2);
    assert.match((await lab.deadReasons()).join(), /only the beginning/);
  });

  for (const [count, warnings] of [
    [999, 0],
    [1000, 1],
  ] as const) {
    it(`log ${warnings} warnings about possible drops at the server after ${count} retained messages`, async () => {
      const lab = new BridgeLab();
      lab.targets[0].retained = Array.from({ length: count }, (_, n) => `state/${n}`);
      await lab.open({ forwards: [], subscription: [{ remoteTopic: 'state/#', to: '/in' }] });
      assert.equal((await lab.info()).received.dead, count);
      assert.equal(lab.logged.filter((line) => line.includes('max_queued_messages')).length, warnings);
    });
  }

  it('wait until their node has started', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/in' }] });
    const { cluster, node } = lab;
    const seen: unknown[] = [];
    node.startup.add(
      'rules',
      sleep(node.parts.clock, 10_000).then(() => node.bus.subscribe('/in', ({ value }) => seen.push(value))),
    );
    await cluster.settle(deliver([message('5')]));
    assert.deepEqual(seen, [5]);
  });

  it('neither re-import what the bridge has sent, nor echo what it has received', async () => {
    const { lab, deliver } = await openEcho({ subscription: [{ to: '/plant/0' }] });
    lab.publish(1);
    await lab.cluster.settle(deliver([message('5')]));
    await lab.cluster.pass(1000);
    const { counters, intake, received } = await lab.info();
    assert.deepEqual([counters.taken, intake.looped, received.looped], [1, 1, 1]);
  });

  for (const [title, forward, delivered] of [
    ['by the mark of the sender, if the topic stays', { from: '/plant/**' }, 1],
    ['by the hop count, if the topic changes', { from: '/plant/**', remoteTopic: '{messageId}' }, 3],
    ['by the hop count, if a forward may add to a message', { from: '/plant/**', where: 'true', value: 'value' }, 3],
  ] as const) {
    it(`break a loop across several bridges ${title}`, async () => {
      const { lab } = await openEcho({ hops_max: 3, forwards: [forward] });
      await lab.apply(
        { server: 'echo://t0', backup_server: [], forwards: [], subscription: [{ to: '/plant/0' }] },
        'down',
      );
      lab.publish(1);
      await lab.cluster.pass(1000);
      const { counters, intake } = await lab.info();
      assert.deepEqual([counters.delivered, intake.looped], [delivered, 1]);
    });
  }

  for (const [title, fields, delivered] of [
    ['do not go back to their MQTT server through another bridge', { server: 'mqtt://t0:1883' }, 0],
    ['go on to another server', { server: 'tcp://t1:1883' }, 1],
    ['go on to another user of their server', { username: 'other' }, 1],
    ['go on to another topic of their server', { forwards: [{ localTopic: 'site/#', prefix: 'copy/' }] }, 1],
  ] as const) {
    it(title, async () => {
      const lab = await new BridgeLab().open({ protoVer: 4, forwards: [{ localTopic: 'site/#' }], ...fields });
      lab.targets[0].retained = ['site/door'];
      await lab.apply({ protoVer: 4, forwards: [], subscription: [{ remoteTopic: 'site/#' }] }, 'down');
      await lab.cluster.pass(6000);
      const { counters, intake } = await lab.info();
      assert.deepEqual([counters.delivered, intake.looped], [delivered, 1 - delivered]);
    });
  }

  it('send a message back to their server if the subscription may have transformed it', async () => {
    const lab = await new BridgeLab().open({ protoVer: 4, forwards: [{ localTopic: 'site/#' }] });
    lab.targets[0].retained = ['site/door'];
    const subscription = [{ remoteTopic: 'site/#', decode: 'json', where: 'value == 1', value: '"open"' }];
    await lab.apply({ protoVer: 4, forwards: [], subscription }, 'down');
    await lab.cluster.pass(6000);
    assert.deepEqual(lab.texts, ['open']);
  });

  it('do not probe the active server if the probes use the client id of the bridge', async () => {
    const ids = { clientId: 'plant', probeClientId: 'plant' };
    const lab = await new BridgeLab().open({ ...ids, subscription: [{ remoteTopic: 'cmd/#' }] });
    assert.equal(lab.targets[0].logins.length, 1);
  });

  for (const [title, flags, headers] of [
    ['a retained message', {}, { 'mqtt-retain': '1' }],
    ['a message that its forward retains', { retain: true }, {}],
  ] as const) {
    it(`start with a warning if ${title} on the same topic never leaves the queue`, async () => {
      const lab = new BridgeLab();
      const [target] = lab.targets;
      target.set('killed');
      const routes = { forwards: [{ localTopic: 'site/#', ...flags }], subscription: [{ remoteTopic: 'site/#' }] };
      await lab.open({ ...routes, backup_server: [], sendTimeout: '20s', retry: { attempts: 1000 } });
      lab.node.bus.publish('/mqtt/site/door', 'open', { headers });
      const seen: unknown[] = [];
      lab.node.bus.subscribe('/mqtt/site/lamp', ({ value }) => seen.push(value));
      await lab.cluster.pass(100);
      target.retained = ['site/lamp'];
      target.chooseReasonCode = () => 0x97;
      target.set();
      assert.ok((await lab.time(() => seen.length > 0)) > 20_000);
      assert.ok(lab.logged.some((line) => line.includes('retained messages still wait')));
    });
  }
});
