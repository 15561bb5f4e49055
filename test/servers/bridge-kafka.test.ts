import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import { Consumer, Producer, stringDeserializers } from '@platformatic/kafka';
import { quickJava } from '../../bench/harness/java-flags.ts';
import { buildJava, startJava } from '../../bench/harness/java.ts';
import type { LineProcess } from '../../bench/harness/line-process.ts';
import { createKafkaTopic, kafkaClientOptions, startKafka, withKafkaAdmin } from '../../bench/harness/kafka-server.ts';
import { freePort } from '../../bench/harness/ports.ts';
import type { StoreServer } from '../../bench/harness/store-servers.ts';
import { checkBridgeEnd } from '../../src/testing/index.ts';
import {
  assertExactlyOnce,
  EndRig,
  guideFile,
  readTls,
  tlsFiles,
} from '../features/bridges/connectors/connector-rig.ts';
import { checkContract } from '../features/bridges/contract/contract.ts';
import { eventually, rootFolder } from '../integration/process-fixture.ts';
import { UserFolder } from '../package/user-folder.ts';
import { skipBecause } from './needs.ts';

/** Makes a program use the client that is installed beside it. */
const useOtherClient = `
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';

const client = import.meta.resolve('@platformatic/kafka');
registerHooks({
  resolve(name, context, next) {
    if (name !== '@platformatic/kafka') return next(name, context);
    console.log('client', JSON.parse(readFileSync('node_modules/' + name + '/package.json')).version);
    return { url: client, shortCircuit: true };
  },
});
`;

/** Runs a bridge of this checkout, for one record each way. */
const exchangeProgram = (fields: object): string => `
const { createNode } = await import('${import.meta.resolve('../../src/index.ts')}');
const node = createNode({ port: 0, seeds: [], data: 'data' });
await node.start();
const got = new Promise((resolve) => node.bus.subscribe('/in', ({ value }) => resolve(value)));
await node.bridges.start('test', ${JSON.stringify(fields)});
await node.bridges.send('test', '/out/a', 2);
console.log('got', await got);
await node.stop();
`;

describe('a bridge to a real Kafka', function kafkaBridge() {
  this.timeout(600_000);
  const rig = new EndRig();
  let broker: StoreServer;
  let remove: (() => Promise<void>) | undefined;
  let startSecond: () => Promise<StoreServer>;
  let java: LineProcess;
  let securePort = 0;
  let server = '';
  let topicCount = 0;

  before(async function start() {
    const build = buildJava({ project: 'test/servers/kafka', files: ['test/servers/kafka/JavaClient.java'] });
    if ('missing' in build) skipBecause(this, build.missing);
    const { cert, key } = readTls();
    securePort = await freePort();
    const pem = [createPrivateKey(key).export({ type: 'pkcs8', format: 'pem' }), cert].join('');
    const controllerPort = await freePort();
    const javaFlags = ['-Xmx384m', ...quickJava];
    broker = await startKafka(build.classPath, { controllerPort, javaFlags, secure: { port: securePort, pem } });
    startSecond = () => startKafka(build.classPath, { controllerPort, javaFlags, id: 2 });
    java = startJava(build.classPath, [...quickJava, 'JavaClient', `127.0.0.1:${broker.port}`]);
    remove = () => java.stop().then(() => broker.remove());
    server = `kafka://127.0.0.1:${broker.port}`;
  });
  after(() => remove?.());

  async function newTopic(partitions: number, name = `topic-${(topicCount += 1)}`): Promise<string> {
    await createKafkaTopic(broker.port, name, partitions);
    return name;
  }

  const secure = (sasl: string) => ({
    server: `kafkas://127.0.0.1:${securePort}`,
    ssl: { cacertfile: tlsFiles.ca },
    sasl,
    username: 'plant',
    password: 'secret',
  });
  const forwardTo = (topic: string, more = {}) => ({
    server,
    forwards: [{ from: '/out/**', remote_topic: topic, ...more }],
  });
  const readFrom = (topic: string) => ({ server, group: topic, subscription: [{ remote_topic: topic, to: '/in' }] });
  const toRecords = (topic: string, values: readonly unknown[]) => ({
    messages: values.map((value) => ({ topic, value: Buffer.from(JSON.stringify(value)) })),
  });

  async function put(topic: string, values: readonly unknown[]): Promise<void> {
    const producer = new Producer(kafkaClientOptions(broker.port));
    await producer.send(toRecords(topic, values));
    await producer.close();
  }

  async function read(topic: string) {
    const consumer = new Consumer({
      ...kafkaClientOptions(broker.port),
      groupId: `check-${(topicCount += 1)}`,
      deserializers: stringDeserializers,
      maxWaitTime: 50,
    });
    const count = Number((await consumer.listOffsets({ topics: [topic] })).get(topic)?.reduce((sum, end) => sum + end));
    assert.ok(count > 0);
    const records = [];
    for await (const { key, value, headers, partition } of await consumer.consume({
      topics: [topic],
      mode: 'earliest',
      autocommit: false,
    })) {
      if (
        records.push({
          id: headers.get('scalebus-id') ?? '',
          position: headers.get('scalebus-position') ?? '',
          key,
          value: JSON.parse(value) as unknown,
          partition,
          unit: headers.get('unit'),
        }) === count
      ) {
        break;
      }
    }
    await Promise.resolve(consumer.close(true));
    return records;
  }

  checkBridgeEnd(
    { describe, it },
    'Kafka with TLS and SCRAM',
    async () => {
      const [out, source] = [await newTopic(3), await newTopic(1)];
      return {
        ...rig.fixture,
        fields: { ...forwardTo(out), ...readFrom(source), ...secure('SCRAM-SHA-512'), batch: { bytes: 4_000_000 } },
        stored: () => read(out),
        refused: 'x'.repeat(1_100_000),
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => broker.signal(isHanging ? 'SIGSTOP' : 'SIGCONT'),
        put: (values) => put(source, values),
      };
    },
    { receives: true },
  );

  /** With a limit of 0 ms, the time of each record is too early. */
  function refuseRecords(topic: string, isRefusing: boolean): Promise<void> {
    const configs = isRefusing ? [{ name: 'message.timestamp.before.max.ms', value: '0' }] : [];
    return withKafkaAdmin(broker.port, (admin) =>
      admin.alterConfigs({ resources: [{ resourceType: 2, resourceName: topic, configs }] }),
    );
  }

  /** A broker learns of a setting a moment after its controller. */
  async function untilRefusing(topic: string): Promise<void> {
    await refuseRecords(topic, true);
    const producer = new Producer({ ...kafkaClientOptions(broker.port), retries: 0 });
    const probe = { messages: [{ topic, value: Buffer.from('null'), timestamp: 1n }] };
    await eventually('the setting counts', () =>
      producer.send(probe).then(
        () => false,
        () => true,
      ),
    );
    await producer.close();
  }

  let strictTopic: string | undefined;
  checkContract('kafka', rig, async () => {
    const topics = { first: await newTopic(2), second: await newTopic(1) };
    if (strictTopic === undefined) await untilRefusing((strictTopic = await newTopic(1)));
    return {
      fields: { server },
      forward: (place) => ({ remote_topic: `{value.n < 0 ? '${strictTopic}' : '${topics[place]}'}` }),
      stored: async (place) => (await read(topics[place])).flatMap(({ value }) => (value === null ? [] : [value])),
      poison: { n: -1 },
      refuse: (isRefusing) => (isRefusing ? untilRefusing(topics.first) : refuseRecords(topics.first, false)),
      refusal: /timestamp/,
      stall: (isStalled) => broker.signal(isStalled ? 'SIGSTOP' : 'SIGCONT'),
      kill: () => broker.kill(),
      start: () => broker.start(),
    };
  });

  it('runs the file of the guide', async () => {
    await newTopic(3, 'readings');
    await put(await newTopic(2, 'orders'), [{ item: 'boiler' }]);
    const orders = rig.collect('/orders');
    await rig.start(guideFile('kafka', 'kafka', broker.port).fields);
    await rig.report('b1', { temperature: 20 });
    await rig.until(({ counters }) => counters.delivered === 1 && orders.length > 0);
    assert.deepEqual([orders, (await read('readings'))[0]?.key], [[{ item: 'boiler' }], 'b1']);
  });

  // Java's murmur2 of "foobar" is -790332482, and its CRC-32 is 0x9ef61f95.
  for (const [settings, forward, partition] of [
    [{ compression: 'gzip' }, {}, (-790_332_482 & 0x7fff_ffff) % 7],
    [{ compression: 'snappy', partitioner: 'crc32' }, {}, 0x9ef6_1f95 % 7],
    [{ idempotent: false }, { partition: 'value' }, 5],
  ] as const) {
    it(`writes key, headers and partition with ${JSON.stringify(settings)} and SASL PLAIN`, async () => {
      const topic = await newTopic(7);
      await rig.start({ ...forwardTo(topic, forward), ...secure('plain'), ...settings });
      await rig.node.bridges.send('test', '/out/a', 5, { id: 'one', key: 'foobar', headers: { unit: '°C' } });
      await rig.settled(1);
      const [record] = await read(topic);
      assert.deepEqual(record, {
        position: record?.position,
        id: 'one',
        key: 'foobar',
        value: 5,
        partition,
        unit: '°C',
      });
    });
  }

  // The batches have several blocks of snappy and of lz4.
  const texts = Array.from({ length: 1500 }, (_, n) => `${n}${'x'.repeat(200)}`);

  async function writeWithJava(topic: string, codec: string): Promise<void> {
    java.writeLine(`write ${topic} ${codec} ${texts.length} 200`);
    assert.equal(await java.readLine(), 'done');
  }

  for (const codec of ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const) {
    it(`reads what Java wrote, and Java reads what it wrote, with the codec ${codec}`, async () => {
      const [out, source] = [await newTopic(1), await newTopic(1)];
      const got = rig.collect('/in');
      await writeWithJava(source, codec);
      const subscription = [{ remote_topic: source, to: '/in', value: '[value, headers.unit]' }];
      await rig.start({
        ...forwardTo(out, { headers: { unit: 'K' } }),
        group: source,
        subscription,
        compression: codec,
      });
      await rig.send('/out/a', ...texts);
      await rig.until(({ counters }) => counters.delivered === texts.length && got.length >= texts.length);
      assert.deepEqual(
        got,
        texts.map((text) => [text, '°C']),
      );
      java.writeLine(`read ${out} ${texts.length}`);
      for (const text of texts) assert.equal(await java.readLine(), `/out/a K ${text}`);
    });
  }

  it('sends and receives with the oldest client that is supported', async () => {
    const folder = new UserFolder();
    rig.onEnd(() => folder.stop().then(() => folder.remove()));
    await folder.type('npm install --prefix . @platformatic/kafka@1.35.0');
    const [out, source] = [await newTopic(2), await newTopic(2)];
    const fields = { ...forwardTo(out), ...readFrom(source), compression: 'snappy', ack: 'delivered' };
    folder.write('run.mjs', useOtherClient + exchangeProgram(fields));
    await put(source, ['from outside']);
    const printed = await folder.type('node run.mjs');
    assert.match(printed, /^client 1\.35\./m);
    assert.match(printed, /^got from outside$/m);
    assert.equal((await read(out))[0]?.value, 2);
  });

  it('sends and receives in a program that tsx runs, without a warning from the client', async () => {
    const folder = new UserFolder();
    rig.onEnd(() => folder.stop().then(() => folder.remove()));
    const [out, source] = [await newTopic(2), await newTopic(2)];
    folder.write('run.mts', exchangeProgram({ ...forwardTo(out), ...readFrom(source), ack: 'delivered' }));
    await put(source, ['from outside']);
    const printed = await folder.type(`${rootFolder}/node_modules/.bin/tsx run.mts 2>&1`);
    assert.match(printed, /^got from outside$/m);
    assert.doesNotMatch(printed, /Warning.*kafka/);
    assert.equal((await read(out))[0]?.value, 2);
  });

  it('reports a batch that decodes to more than its limit, and skips nothing', async () => {
    const topic = await newTopic(1);
    const got = rig.collect('/in');
    await put(topic, ['small']);
    await writeWithJava(topic, 'lz4');
    await rig.start({ ...readFrom(topic), decoded_max: '100KB', session_timeout: '6s' });
    await rig.fails(/partition 0, offset 1 \(compression: lz4\).*raise decodedMax/);
    assert.deepEqual(got, ['small']);
    await rig.start(readFrom(topic));
    await rig.until(() => got.length > texts.length);
    assert.deepEqual(got, ['small', ...texts]);
  });

  it('delays only the messages of a missing topic', async () => {
    const fields = { server, retry: { attempts: 1000 }, forwards: [{ from: '/out/{name}', remote_topic: '{name}' }] };
    await rig.start(fields);
    await Promise.all(['later', 'wrong!', await newTopic(1)].map((topic) => rig.send(`/out/${topic}`, 1, 2)));
    await rig.settled(2, 2);
    await rig.start({ ...fields, create_topics: true });
    await rig.settled(4, 2);
    assert.deepEqual(
      (await read('later')).map(({ value }) => value),
      [1, 2],
    );
  });

  for (const [idempotent, values] of [
    [true, [1, 2, 3]],
    [false, [1, 2, 2, 3]],
  ] as const) {
    it(`stores ${values.join()} when a response is lost, with idempotent: ${idempotent}`, async () => {
      const topic = await newTopic(1);
      const sockets: Socket[] = [];
      const note = (message: unknown): void => void sockets.push((message as { socket: Socket }).socket);
      subscribe('net.client.socket', note);
      rig.onEnd(() => unsubscribe('net.client.socket', note));
      await rig.start({ ...forwardTo(topic), idempotent });
      await rig.send('/out/a', 1);
      await rig.settled(1);
      for (const socket of sockets) {
        const [listener] = socket.listeners('data') as ((bytes: Buffer) => void)[];
        // Answers with metadata have the broker's address.
        socket
          .removeAllListeners('data')
          .on('data', (bytes: Buffer) => (bytes.includes('127.0.0.1') ? listener?.(bytes) : socket.destroy()));
      }
      for (const value of [2, 3]) {
        await rig.send('/out/a', value);
        await rig.settled(value);
      }
      assert.deepEqual(
        (await read(topic)).map(({ value }) => value),
        values,
      );
    });
  }

  it('commits an offset only after the record was handled', async () => {
    const topic = await newTopic(1);
    const committed = async (): Promise<unknown> => {
      const [group] = await withKafkaAdmin(broker.port, (admin) => admin.listConsumerGroupOffsets({ groups: [topic] }));
      return group?.topics[0]?.partitions[0]?.committedOffset;
    };
    const offsets: unknown[] = [];
    rig.node.bus.subscribe('/in', async () => offsets.push(await committed()));
    await put(topic, [1]);
    await rig.start(readFrom(topic));
    await eventually('the commit', async () => (await committed()) === 1n, 60_000);
    assert.deepEqual(offsets, [0n]);
  });

  it('skips aborted transactions', async () => {
    const topic = await newTopic(1);
    const producer = new Producer({ ...kafkaClientOptions(broker.port), idempotent: true, transactionalId: topic });
    rig.onEnd(() => producer.close());
    for (const value of [1, 2, 3, 4]) {
      const transaction = await producer.beginTransaction();
      await transaction.send(toRecords(topic, [value]));
      await (value % 2 === 0 ? transaction.commit() : transaction.abort());
    }
    const got = rig.collect('/in');
    await rig.start(readFrom(topic));
    await rig.until(() => got.includes(4));
    assert.deepEqual(got, [2, 4]);
  });

  it('reports records that Kafka has deleted, and continues', async () => {
    const topic = await newTopic(1);
    const got = rig.collect('/in');
    await put(topic, [0]);
    await rig.start(readFrom(topic));
    await rig.until(() => got.length > 0);
    await rig.node.bridges.stop('test');
    await put(topic, [1, 2, 3]);
    await withKafkaAdmin(broker.port, (admin) =>
      admin.deleteRecords({ topics: [{ name: topic, partitions: [{ partition: 0, offset: 3n }] }] }),
    );
    await rig.start(readFrom(topic));
    await rig.until(() => got.includes(3));
    assert.match(rig.warnings.join(), /no longer has offset/);
  });

  it('shares partitions in a group, and takes them over', async () => {
    const topic = await newTopic(4);
    const got = rig.collect('/in');
    let count = 0;
    const putFour = (): Promise<void> =>
      put(
        topic,
        Array.from({ length: 4 }, () => (count += 1)),
      );
    await rig.start(readFrom(topic));
    await rig.node.bridges.start('second', readFrom(topic));
    await eventually(
      'both members read',
      async () => {
        await putFour();
        return (await rig.node.bridges.list()).every(({ received }) => received.published > 0);
      },
      90_000,
    );
    await rig.node.bridges.stop('second');
    await putFour();
    await rig.until(() => new Set(got).size === count);
  });

  it('transfers 100,000 records each way while the broker is killed and restarted', async () => {
    const [out, source] = [await newTopic(6), await newTopic(3)];
    for (let at = 0; at < 100_000; at += 5000) {
      await put(
        source,
        Array.from({ length: 5000 }, (_, n) => at + n),
      );
    }
    const got = rig.collect('/in');
    await rig.start({ ...forwardTo(out), ...readFrom(source), session_timeout: '6s' });
    await rig.sendThroughOutage(100_000, broker);
    assertExactlyOnce(await read(out), 100_000);
    await put(source, [100_000]);
    await rig.until(() => got.length > 100_000 && new Set(got).size === 100_001, 200_000);
  });

  it('follows the leaders when one of two brokers dies', async () => {
    // The offsets of groups must be on the broker that stays.
    const first = await newTopic(1);
    await put(first, [1]);
    await read(first);
    const second = await startSecond();
    rig.onEnd(() => second.remove());
    await withKafkaAdmin(second.port, async (admin) => {
      await eventually(
        'two brokers',
        async () => (await admin.metadata({ forceUpdate: true })).brokers.size === 2,
        90_000,
      );
      await admin.createTopics({ topics: ['copied'], partitions: 4, replicas: 2 });
    });
    const both = `kafka://127.0.0.1:${second.port},127.0.0.1:${broker.port}`;
    const got = rig.collect('/in');
    await rig.node.bridges.start('back', { ...readFrom('copied'), server: both, session_timeout: '6s' });
    await rig.start({ ...forwardTo('copied'), server: both });
    await rig.sendThroughOutage(10_000, { kill: () => second.kill() });
    assertExactlyOnce(await read('copied'), 10_000);
    await rig.until(() => new Set(got).size === 10_000, 90_000);
  });
});
