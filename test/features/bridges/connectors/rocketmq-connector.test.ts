import assert from 'node:assert/strict';
import { ServerCredentials } from '@grpc/grpc-js';
import { Producer } from 'rocketmq-client-nodejs';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { BridgeCounters } from '../../../../src/features/bridges/api/bridge-results.ts';
import { checkBridgeEnd } from '../../../../src/testing/index.ts';
import { assertExactlyOnce, EndRig, guideFile, readTls, tlsFiles } from './connector-rig.ts';
import { FakeRocketmq } from './fake-rocketmq.ts';

describe('the RocketMQ connector, with a fake proxy', () => {
  const rig = new EndRig();
  const login = { username: 'plant', password: 'secret' };

  async function start(topic = 'readings', credentials?: ServerCredentials) {
    const proxy = new FakeRocketmq();
    await proxy.start(credentials);
    rig.onEnd(() => proxy.kill());
    return {
      proxy,
      fields: {
        server: `rocketmq://127.0.0.1:${proxy.port}`,
        ...login,
        forwards: [{ from: '/out/**', remote_topic: topic }],
      },
    };
  }

  checkBridgeEnd(
    { describe, it },
    'RocketMQ',
    async () => {
      const { proxy, fields } = await start();
      return {
        ...rig.fixture,
        fields,
        stored: () => Promise.resolve(proxy.records),
        refused: 'x'.repeat(20_000),
        wrongLogin: { password: 'expired' },
        hang: (isHanging) => (proxy.isHanging = isHanging),
        fail: (text) => (proxy.failing = text),
      };
    },
    { fails: true },
  );

  it("sends the same request as Apache's client for the example in the guide", async () => {
    const { proxy } = await start();
    const lastRequest = (): unknown => [
      proxy.headerNames,
      proxy.messages.at(-1)?.getTopic()?.toObject(),
      proxy.messages.at(-1)?.getSystemProperties()?.setMessageId('').setBornHost('').setBornTimestamp().toObject(),
    ];
    await rig.start({ ...guideFile('rocketmq', 'rocketmq', proxy.port).fields, ...login });
    await rig.report('b1', { temperature: 20 });
    await rig.settled(1);
    const ours = lastRequest();
    const sessionCredentials = { accessKey: 'plant', accessSecret: 'secret' };
    const producer = new Producer({
      endpoints: `127.0.0.1:${proxy.port}`,
      namespace: '',
      logger: silentLogger,
      sessionCredentials,
      requestTimeout: 30_000,
    });
    // Its stream of settings cannot be closed safely.
    producer.getTelemetrySession = () => ({ syncSettings() {} }) as ReturnType<Producer['getTelemetrySession']>;
    await producer.startup();
    rig.onEnd(() => producer.shutdown());
    await producer.send({ topic: 'readings', tag: 'boiler', keys: ['b1'], messageGroup: 'b1', body: Buffer.from('1') });
    assert.deepEqual([proxy.messages.length, ours], [2, lastRequest()]);
  });

  it('waits for a missing topic, and sends long keys to both types of topics over TLS', async () => {
    const { cert, key } = readTls();
    const { fields } = await start(
      'missing',
      ServerCredentials.createSsl(null, [{ cert_chain: cert, private_key: key }]),
    );
    const ssl = { cacertfile: tlsFiles.ca };
    await rig.start({ ...fields, ssl });
    await rig.fails(/has no topic missing/);
    await rig.start({
      ...fields,
      ssl,
      forwards: ['readings', 'plain'].map((topic) => ({ from: `/${topic}/*`, remote_topic: topic })),
    });
    for (const topic of ['readings', 'plain']) await rig.send(`/${topic}/${'k'.repeat(80)}`, 1);
    await rig.settled(2);
  });

  it('keeps the messages queued for a topic whose type accepts none of them', async () => {
    const { fields } = await start('delayed');
    await rig.start({ ...fields, retry: { backoff: '5ms', backoffMax: '10ms', attempts: 2 } });
    for (const key of ['a', 'b']) await rig.send(`/out/${key}`, 1);
    const countDropped = ({ dropped }: BridgeCounters): number => Object.values(dropped).reduce((sum, n) => sum + n);
    await rig.until(({ counters }) => counters.repeated > 10 || countDropped(counters) > 0);
    const { counters, trouble } = await rig.node.bridges.info('test');
    assert.equal(countDropped(counters), 0);
    assert.match(trouble ?? '', /RocketMQ/);
  });

  it('loses nothing when the proxy is killed @slow', async () => {
    const { proxy, fields } = await start();
    await rig.start(fields);
    await rig.sendThroughOutage(2000, proxy);
    assertExactlyOnce(proxy.records, 2000);
  });
});
