import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { PushQueue } from '../../../src/base/collections/push-queue.ts';
import { openHubLink } from '../../../src/features/edge/hub-link.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const key = 'the key of the edge';

describe('an edge whose account loses a permission', () => {
  for (const purpose of ['link', 'exchange'] as const) {
    it(`loses a connection that it has opened as ${purpose}`, async () => {
      const cluster = new SimCluster(1, ['hub', 'edge']);
      const hub = await cluster.settle(cluster.start('hub', { data: 'data', registry: { voters: ['hub:7700'] } }));
      const allow = async (topic: string): Promise<void> => {
        const text = `{ kind: account, name: edge, key: ${key}, subscribe: [${topic}] }`;
        await cluster.settle(hub.resources.apply([{ file: 'account.yaml', text }]));
        await cluster.pass(1000);
      };
      await allow('/news');
      const host = hostOf(await cluster.settle(cluster.start('edge', { label: 'edge', seeds: [] })));
      const options = { hub: ['hub:7700'], name: 'edge', key: createHash('sha256').update(key).digest() };
      const { client } = await cluster.settle(openHubLink(host, options, createMsgpackCodec(), purpose));
      const seen: unknown[] = [];
      const listen = async (): Promise<void> => {
        for await (const message of client.live(new PushQueue())) {
          if (message.kind === 'event') seen.push(message.value);
        }
      };
      listen().catch(() => seen.push('ended'));
      await cluster.pass(1000);
      hub.bus.publish('/news', 'allowed');
      await allow('/other');
      hub.bus.publish('/news', 'forbidden');
      await cluster.pass(1000);
      assert.deepEqual(seen, ['allowed', 'ended']);
    });
  }
});
