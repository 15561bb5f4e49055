import assert from 'node:assert/strict';
import { deflateSync } from 'node:zlib';
import { classicConnector } from '../../../../../src/features/bridges/connectors/rocketmq/classic/classic-connector.ts';
import type { BridgeInfo } from '../../../../../src/features/bridges/api.ts';
import { BridgeLab } from '../../bridge-lab.ts';
import { type SimBroker, type SimMessage, SimRocketmq } from './sim-rocketmq.ts';

type Fields = Record<string, unknown>;

const keyCount = 20;

/** One simulated node with the bridge `up`. The end is given to the node, because loading it takes real time. */
class Lab {
  readonly base = new BridgeLab();
  readonly cluster = this.base.cluster;
  readonly rocketmq = new SimRocketmq(this.cluster);
  readonly a = this.rocketmq.brokers[0];
  readonly b = this.rocketmq.brokers[1];
  readonly got: unknown[] = [];
  /** The handler of received messages waits for it. */
  gate: Promise<void> = Promise.resolve();

  async open(): Promise<this> {
    const keep = (...line: unknown[]): void => void this.base.logged.push(JSON.stringify(line));
    await this.cluster.settle(this.rocketmq.listen());
    await this.cluster.startAll({
      data: 'data',
      logger: { error: keep, warn: keep, info() {}, debug() {} },
    });
    this.base.node.bridges.defineEnd('classic', classicConnector);
    this.base.node.bus.subscribe('/in', async ({ value }) => {
      await this.gate;
      this.got.push(value);
    });
    return this;
  }

  async start(fields: Fields): Promise<void> {
    await this.cluster.settle(this.base.node.bridges.start('up', { server: 'classic://ns1,ns2', ...fields }));
    await this.cluster.pass(8000);
  }

  forward(more: Fields = {}): Promise<void> {
    return this.start({ forwards: [{ from: '/plant/**', remoteTopic: 'readings', ...more }] });
  }

  subscribe(more: Fields = {}, top: Fields = {}): Promise<void> {
    return this.start({ group: 'shop', subscription: [{ remoteTopic: 'readings', to: '/in', ...more }], ...top });
  }

  /** Publishes five numbers for each key, and lets time pass. */
  async publish(passMs = 1000): Promise<BridgeInfo> {
    this.base.publish(5 * keyCount, keyCount);
    await this.cluster.pass(passMs);
    return this.base.info();
  }

  /** Each number is stored once. Each key is in one queue, and in order there. */
  assertOrder(): void {
    const queues = [this.a, this.b].flatMap(({ queues: all }) => [...all.values()].map(numbersOf));
    for (let key = 0; key < keyCount; key += 1) {
      const ofKey = (numbers: readonly number[]): number[] => numbers.filter((n) => n % keyCount === key);
      assert.deepEqual(
        queues.map(ofKey).filter(({ length }) => length > 0),
        [ofKey(this.base.published)],
      );
    }
  }
}

const numbersOf = (messages: readonly SimMessage[]): number[] => messages.map(({ body }) => Number(String(body)));
const countOf = ({ queues }: SimBroker): number => [...queues.values()].flat().length;
const droppedOf = ({ counters }: BridgeInfo): number => Object.values(counters.dropped).reduce((sum, n) => sum + n);

function message(text: string, properties: Record<string, string> = {}): SimMessage {
  return {
    body: Buffer.from(text),
    properties: Object.entries(properties)
      .map((pair) => pair.join('\u0001'))
      .join('\u0002'),
  };
}

describe('the classic RocketMQ connector, as a producer', () => {
  const faults: Record<string, [begin: (broker: SimBroker) => void, words: RegExp]> = {
    'is killed': [({ server }) => server.set('killed'), /broker-b of the topic readings is offline/],
    'has a full disk': [
      (broker) => (broker.judge = () => 14),
      /^readings at broker-b: .*words of the broker \(code 14\)/,
    ],
    'has lost its slave': [(broker) => (broker.judge = () => 11), /code 11/],
    'answers with an internal error': [(broker) => (broker.judge = () => 1), /words of the broker \(code 1\)/],
    hangs: [({ server }) => server.set('silent'), /no answer of RocketMQ at broker-b:10911/],
  };
  for (const [name, [begin, words]] of Object.entries(faults)) {
    it(`holds back the keys of a broker that ${name}, sends the others, and drops nothing`, async () => {
      const lab = await new Lab().open();
      await lab.start({
        sendTimeout: '2s',
        retry: { attempts: 1 },
        forwards: [{ from: '/plant/**', remoteTopic: 'readings' }],
      });
      await lab.publish();
      const [ofA, ofB] = [countOf(lab.a), countOf(lab.b)];
      assert.ok(ofA > 0 && ofB > 0);
      begin(lab.b);
      for (let round = 0; round < 5; round += 1) await lab.publish(3000);
      const info = await lab.base.info();
      assert.deepEqual([countOf(lab.a), countOf(lab.b), droppedOf(info)], [6 * ofA, ofB, 0]);
      assert.match(info.trouble ?? '', words);
      lab.b.judge = () => 0;
      lab.b.server.set('running');
      assert.equal((await lab.publish(40_000)).trouble, undefined);
      lab.assertOrder();
    });
  }

  it('counts no attempt for requests that are queued behind a hanging one @slow', async () => {
    const lab = await new Lab().open();
    await lab.start({
      sendTimeout: '2s',
      retry: { attempts: 1 },
      batch: { bytes: 8_000_000, wait: '500ms' },
      forwards: [{ from: '/plant/**', remoteTopic: 'readings' }],
    });
    lab.b.server.set('silent');
    for (let key = 0; key < 12; key += 1) lab.base.node.bus.publish(`/plant/${key}`, 'x'.repeat(600_000));
    await lab.cluster.pass(5000);
    const info = await lab.base.info();
    assert.deepEqual([droppedOf(info), info.counters.waiting > 2], [0, true]);
  });

  it('gives the full rate to the other broker, however many keys are blocked @slow', async () => {
    const lab = await new Lab().open();
    await lab.start({ rate: 100, forwards: [{ from: '/plant/**', remoteTopic: 'readings' }] });
    lab.b.server.set('killed');
    lab.base.publish(1000, 1000);
    await lab.cluster.pass(12_000);
    const { delivered, waiting, repeated } = (await lab.base.info()).counters;
    assert.ok(waiting > 400 && waiting < 600 && repeated < 20, `${waiting} wait, and ${repeated} were repeated`);
    lab.base.publish(1000, 1000);
    await lab.cluster.pass(12_000);
    assert.equal(countOf(lab.a), 2 * delivered);
    lab.b.server.set('running');
    await lab.cluster.pass(15_000);
    assert.equal(countOf(lab.a) + countOf(lab.b), 2000);
  });

  for (const source of ['the field brokers', 'the name server']) {
    it(`moves no key if it starts while a broker is offline, with the broker list from ${source}`, async () => {
      const lab = await new Lab().open();
      const more = source === 'the field brokers' ? { brokers: ['broker-b', 'broker-a'] } : {};
      if (source === 'the name server') lab.rocketmq.orderTopicConf = 'broker-a:2;broker-b:2';
      await lab.forward(more);
      await lab.publish();
      await lab.cluster.settle(lab.base.node.bridges.stop('up'));
      lab.b.server.set('killed');
      await lab.forward(more);
      assert.ok((await lab.publish()).counters.delivered > 100);
      lab.b.server.set('running');
      await lab.publish(5000);
      lab.assertOrder();
      assert.ok(!lab.base.logged.join().includes('has several brokers'));
    });
  }

  it('remembers the brokers across a lost connection, and warns that they should be listed', async () => {
    const lab = await new Lab().open();
    await lab.forward();
    await lab.publish();
    for (const { server } of [lab.a, lab.b]) server.set('killed');
    assert.equal((await lab.publish(3000)).parts[0]?.servers[0]?.state, 'failed');
    lab.a.server.set('running');
    await lab.publish(15_000);
    lab.b.server.set('running');
    await lab.publish(5000);
    lab.assertOrder();
    assert.equal(lab.base.logged.filter((line) => line.includes('has several brokers')).length, 1);
  });

  it('moves keys to the other broker with ordered: false', async () => {
    const lab = await new Lab().open();
    await lab.forward({ ordered: false });
    lab.b.server.set('killed');
    await lab.publish(5000);
    assert.equal(countOf(lab.a), 100);
  });

  it('dead-letters a message that fails while others succeed at the same broker', async () => {
    const lab = await new Lab().open();
    for (const broker of [lab.a, lab.b]) broker.judge = (body) => (body.includes('puzzle') ? 1 : 0);
    await lab.forward();
    lab.base.node.bus.publish('/plant/bad', 'puzzle');
    for (let round = 0; round < 8; round += 1) await lab.publish(2500);
    assert.deepEqual(await lab.base.deadReasons(), ['refused: RocketMQ: the words of the broker (code 1)']);
    lab.assertOrder();
  });

  it('retries a busy broker on the same connection', async () => {
    const lab = await new Lab().open();
    await lab.forward();
    let calls = 0;
    lab.a.judge = () => ((calls += 1) <= 4 ? 2 : 0);
    assert.equal((await lab.publish()).counters.repeated, 0);
    lab.assertOrder();
  });

  it('needs one name server to start, and none to keep running', async () => {
    const lab = await new Lab().open();
    const [first, second] = lab.rocketmq.nameServers;
    first.set('silent');
    await lab.forward();
    second.set('killed');
    await lab.cluster.pass(40_000);
    await lab.publish();
    lab.assertOrder();
    assert.match(lab.base.logged.join(), /no name server of RocketMQ answers/);
  });

  it('blocks only the forward of a missing topic', async () => {
    const lab = await new Lab().open();
    await lab.start({
      namespace: 'plant',
      forwards: [
        { from: '/plant/**', remoteTopic: 'readings' },
        { from: '/late', remoteTopic: 'late' },
      ],
    });
    lab.rocketmq.topics.add('plant%readings');
    lab.base.node.bus.publish('/late', 1);
    const info = await lab.publish(20_000);
    assert.deepEqual([info.counters.delivered, droppedOf(info)], [100, 0]);
    assert.match(info.trouble ?? '', /has no topic plant%late: create it/);
    lab.rocketmq.topics.add('plant%late');
    assert.equal((await lab.publish(5000)).counters.delivered, 201);
  });

  it('dead-letters messages that RocketMQ cannot store, or whose headers it would take for instructions', async () => {
    const lab = await new Lab().open();
    await lab.forward();
    const { bus } = lab.base.node;
    bus.publish('/plant/a', '');
    bus.publish('/plant/b', 1, { headers: { DELAY: '18' } });
    bus.publish('/plant/c', 1, { headers: { note: 'a\u0002DELAY\u000118' } });
    await lab.publish();
    assert.match(
      (await lab.base.deadReasons()).join(),
      /a body of 1 to.*keeps the header DELAY.*"note" has no name, or the byte/,
    );
    lab.assertOrder();
  });

  it('refuses invalid fields, and says what is expected', async () => {
    const lab = await new Lab().open();
    const forward = { from: '/a', remoteTopic: 'a' };
    const cases = [
      [{ forwards: [{ ...forward, remoteTopic: '{topic}' }] }, /fixed name/],
      [{ forwards: [{ ...forward, brokers: [] }] }, /brokers/],
      [{ forwards: [forward, { ...forward, ordered: false }] }, /the same brokers and ordered/],
      [{ forwards: [forward], group: 'a.b' }, /group.*letters, digits/],
      [{ subscription: [{ remoteTopic: 'a', tags: 'b || c' }] }, /a list of tags/],
    ] as const;
    for (const [fields, error] of cases) await assert.rejects(lab.start(fields), error);
  });
});

describe('the classic RocketMQ connector, as a consumer', () => {
  it('commits an offset only after delivery, and holds the lock until then', async () => {
    const lab = await new Lab().open();
    await lab.subscribe();
    let open = (): void => undefined;
    lab.gate = new Promise((resolve) => void (open = resolve));
    lab.b.put('readings/1', message('1'), message('2'));
    await lab.cluster.pass(500);
    // The new member sorts last, so it gets the queues of broker-b.
    for (const { members } of [lab.a, lab.b]) members.add('zoo');
    lab.a.server.tell(40);
    await lab.cluster.pass(15_000);
    assert.deepEqual([lab.b.offsets.get('readings/1'), [...lab.b.locks.keys()]], [0, ['readings/1']]);
    open();
    await lab.cluster.pass(500);
    lab.b.put('readings/1', message('3'));
    await lab.cluster.pass(500);
    assert.deepEqual([lab.b.offsets.get('readings/1'), lab.b.locks.size, lab.a.locks.size, lab.got], [2, 0, 2, [1, 2]]);
  });

  it('reads a queue again only after its handover has finished and released the lock', async () => {
    const lab = await new Lab().open();
    await lab.subscribe();
    let open = (): void => undefined;
    lab.gate = new Promise((resolve) => void (open = resolve));
    lab.b.put('readings/1', message('1'));
    await lab.cluster.pass(500);
    for (const { members } of [lab.a, lab.b]) members.add('zoo');
    lab.a.server.tell(40);
    await lab.cluster.pass(500);
    lab.b.server.set('killed');
    lab.b.server.state = 'running';
    await lab.cluster.pass(2000);
    lab.b.server.set('running');
    for (const { members } of [lab.a, lab.b]) members.delete('zoo');
    await lab.cluster.pass(3000);
    open();
    await lab.cluster.pass(2000);
    assert.deepEqual([lab.got, lab.b.locks.has('readings/1')], [[1], true]);
  });

  it('releases the locks that it acquires while stopping', async () => {
    const lab = await new Lab().open();
    lab.a.locks.set('readings/0', 'java');
    await lab.subscribe();
    lab.a.locks.delete('readings/0');
    await lab.cluster.until(() => lab.a.locks.has('readings/0'));
    await lab.cluster.settle(lab.base.node.bridges.stop('up'));
    assert.deepEqual([...lab.a.locks], []);
  });

  it('waits for the lock of another member, and resumes at its offset', async () => {
    const lab = await new Lab().open();
    lab.a.locks.set('readings/0', 'java');
    lab.a.put('readings/0', message('1'), message('2'));
    await lab.subscribe();
    assert.deepEqual(lab.got, []);
    lab.a.offsets.set('readings/0', 1);
    lab.a.locks.delete('readings/0');
    await lab.cluster.pass(1500);
    assert.deepEqual(lab.got, [2]);
    await lab.cluster.settle(lab.base.node.bridges.stop('up'));
    assert.deepEqual([lab.a.members.size, lab.a.locks.size, lab.b.locks.size], [0, 0, 0]);
  });

  for (const state of ['killed', 'silent'] as const) {
    it(`keeps reading while one broker is ${state}, and resumes that broker later`, async () => {
      const lab = await new Lab().open();
      await lab.subscribe();
      lab.a.server.set(state);
      await lab.cluster.pass(40_000);
      lab.a.put('readings/0', message('2'));
      lab.b.put('readings/0', message('1'));
      await lab.cluster.pass(500);
      assert.deepEqual(lab.got, [1]);
      lab.a.server.set('running');
      await lab.cluster.pass(12_000);
      assert.deepEqual(lab.got, [1, 2]);
      assert.ok(!lab.base.logged.join().includes('a server of a bridge has failed'));
    });
  }

  it('reads the retry topic of Java consumers, even with start: latest', async () => {
    const lab = await new Lab().open();
    lab.rocketmq.topics.add('%RETRY%shop');
    lab.a.put('readings/0', message('1', { TAGS: 'paid' }));
    lab.a.put(
      '%RETRY%shop/0',
      message('2', { RETRY_TOPIC: 'readings', TAGS: 'paid' }),
      message('3', { RETRY_TOPIC: 'other' }),
    );
    await lab.subscribe({ tags: ['paid'] }, { start: 'latest' });
    assert.deepEqual([lab.got, lab.a.offsets.get('readings/0')], [[2], 1]);
  });

  it('follows an offset reset of version 4, and reports an offset that the broker does not have', async () => {
    const lab = await new Lab().open();
    lab.a.put('readings/0', message('1'), message('2'));
    lab.b.offsets.set('readings/0', 7);
    await lab.subscribe();
    lab.a.server.tell(220, '{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"readings"}:1}}');
    await lab.cluster.pass(11_000);
    assert.deepEqual(lab.got, [1, 2, 2]);
    assert.match(lab.base.logged.join(), /continues at another offset.*readings\/broker-b\/0","from":7,"to":0/);
  });

  it('dead-letters a body that it cannot decompress, and keeps reading', async () => {
    const lab = await new Lab().open();
    const packed = (body: Uint8Array): SimMessage => ({ body, properties: '', systemFlag: 1 });
    lab.a.put('readings/0', packed(Buffer.from('no zlib')), packed(deflateSync('1')));
    await lab.subscribe();
    assert.deepEqual(lab.got, [1]);
    assert.match((await lab.base.deadReasons()).join(), /cannot be unpacked/);
  });
});
