/**
 * Needs a RocketMQ 5 for tests, with an empty FIFO topic `readings` and the ordered consumer group `check`. `SCALEBUS_ROCKETMQ` is `host:port` of its
 * proxy. `SCALEBUS_ROCKETMQ_KILL` and `SCALEBUS_ROCKETMQ_START` are shell commands that kill and start its broker.
 */
import { exec } from 'node:child_process';
import { promisify } from 'node:util';
import { SimpleConsumer } from 'rocketmq-client-nodejs';
import { silentLogger } from '../../src/base/logger.ts';
import { assertExactlyOnce, EndRig } from '../features/bridges/connectors/connector-rig.ts';
import { skipBecause } from './needs.ts';

describe('a bridge to a real RocketMQ', function rocketmqBridge() {
  this.timeout(900_000);
  const rig = new EndRig();

  it('transfers 100,000 messages while the broker is killed and restarted', async function carry() {
    const { SCALEBUS_ROCKETMQ: endpoints, SCALEBUS_ROCKETMQ_KILL: kill, SCALEBUS_ROCKETMQ_START: start } = process.env;
    if (endpoints === undefined || kill === undefined || start === undefined) {
      skipBecause(this, 'no RocketMQ was named: see test/servers/bridge-rocketmq.test.ts');
    }
    const consumer = new SimpleConsumer({
      endpoints,
      namespace: '',
      consumerGroup: 'check',
      subscriptions: new Map([['readings', '*']]),
      awaitDuration: 5000,
      logger: silentLogger,
    });
    await consumer.startup();
    rig.onEnd(() => consumer.shutdown());
    // The first read sets the position of the group.
    await consumer.receive();
    await rig.start({ server: `rocketmq://${endpoints}`, forwards: [{ from: '/out/**', remote_topic: 'readings' }] });
    await rig.sendThroughOutage(100_000, { kill: () => promisify(exec)(kill), start: () => promisify(exec)(start) });
    const records = [];
    const ids = new Set<string>();
    while (ids.size < 100_000) {
      const messages = await consumer.receive(32, 30_000);
      for (const { properties, messageGroup: key = '', body } of messages) {
        const id = properties.get('scalebus-id') ?? '';
        ids.add(id);
        records.push({ position: properties.get('scalebus-position') ?? '', key, value: Number(body.toString()) });
      }
      await Promise.all(messages.map((message) => consumer.ack(message)));
    }
    assertExactlyOnce(records, 100_000);
  });
});
