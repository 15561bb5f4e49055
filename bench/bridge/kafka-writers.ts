/** Writes reports of devices to Kafka: through a bridge, or with the client alone. Both use batches of 1000, idempotence and the same headers. */
import { setTimeout as rest } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Producer } from '@platformatic/kafka';
import type * as Scalebus from '../../src/index.ts';
import type { Actor, Roles } from '../harness/agent.ts';
import { kafkaClientOptions } from '../harness/kafka-server.ts';
import { packageEntry } from '../harness/paths.ts';

interface Target {
  readonly port: number;
  readonly topic: string;
  readonly data: string;
}

const batchSize = 1000;
const devices = Array.from({ length: batchSize }, (_, n) => ({
  device: `b${n}`,
  key: `/device/boiler/b${n}/message/property/report`,
}));
const report = (device: string, round: number): unknown => ({
  product: 'boiler',
  device,
  timeMs: Date.now(),
  properties: { temperature: 21.5, round },
});

/** The verb `write` resolves when Kafka has confirmed that many records. */
export const roles: Roles = {
  bridge: async ({ port, topic, data }: Target): Promise<Actor> => {
    const { createNode } = (await import(pathToFileURL(packageEntry).href)) as typeof Scalebus;
    const node = createNode({ port: 0, seeds: [], data, logger: false });
    await node.start();
    await node.bridges.start('up', {
      server: `kafka://127.0.0.1:${port}`,
      batch: { messages: batchSize },
      forwards: [{ from: '/device/**', remote_topic: topic }],
    });
    let round = 0;
    const waitForBacklog = async (most: number): Promise<void> => {
      while (round * batchSize - (await node.bridges.info('up')).counters.delivered > most) await rest(2);
    };
    return {
      verbs: {
        async write(count: number) {
          for (let sent = 0; sent < count; sent += batchSize) {
            for (const { device, key } of devices) node.bus.publish(key, report(device, round));
            round += 1;
            await waitForBacklog(4 * batchSize);
          }
          await waitForBacklog(0);
        },
      },
      stop: () => node.stop(),
    };
  },
  client: ({ port, topic }: Target): Promise<Actor> => {
    const producer = new Producer({ ...kafkaClientOptions(port), idempotent: true });
    const [via, id, position] = [
      Buffer.from('scalebus-via'),
      Buffer.from('scalebus-id'),
      Buffer.from('scalebus-position'),
    ];
    const origin = 'abcdefghijkl';
    let round = 0;
    const toRecord = ({ device, key }: (typeof devices)[number], at: number) => ({
      topic,
      key: Buffer.from(key),
      value: Buffer.from(JSON.stringify(report(device, round))),
      headers: new Map<Buffer, Buffer>()
        .set(via, Buffer.from(origin))
        .set(id, Buffer.from(`${origin}-${round * batchSize + at}`))
        .set(position, Buffer.from(`${origin}/0:${round * batchSize + at}`)),
    });
    return Promise.resolve({
      verbs: {
        async write(count: number) {
          for (let sent = 0; sent < count; sent += batchSize) {
            await producer.send({ messages: devices.map(toRecord) });
            round += 1;
          }
        },
      },
      stop: () => producer.close(),
    });
  },
};
