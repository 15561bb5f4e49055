import assert from 'node:assert/strict';
import { z } from 'zod';
import { silentLogger } from '../../../../src/base/logger.ts';
import { defineEvent } from '../../../../src/cluster/bus/define-event.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { refuseLaterVersionsFrom040 } from '../../../../src/host/upgrade-from-0.4.ts';
import { createVersionFilter } from '../../../../src/state/streams/consumers/member-version.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const topic = '/order/{id}/placed';
const pattern = '/order/*/placed';
const before = z.object({ cents: z.number() });
const older = defineEvent(topic, before, { version: '1.0.0' });
const newer = defineEvent(topic, before.extend({ coupon: z.string().optional() }), { version: '1.1.0' });

describe('a consumer with a typed event', () => {
  for (const [node, settings] of [
    ['leader', {}],
    ['other', {}],
    ['other', { partitions: 2 }],
  ] as const) {
    it(`waits for its upgrade without using attempts, on ${node} with ${JSON.stringify(settings)}`, async () => {
      const warnings: string[] = [];
      const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
      const cluster = new SimCluster(1, ['leader', 'other']);
      const leader = await cluster.settle(cluster.start('leader', { data: 'data', logger }));
      await cluster.startAll();
      await cluster.settle(leader.streams.define('orders', settings));
      const orders = await cluster.settle(cluster.node(node).streams.open('orders'));
      await cluster.settle(newer.append(orders, { id: 'a' }, { cents: 1, coupon: 'half' }));
      await cluster.settle(older.append(orders, { id: 'a' }, { cents: 2 }));
      await cluster.settle(older.append(orders, { id: 'b' }, { cents: 3 }));
      const options = { retry: { attempts: 1 }, ackWait: '1s' } as const;
      const consumer = older.consumer(orders, 'billing', options);
      const got: unknown[] = [];
      const listStopped = () =>
        healthOf(hostOf(leader))
          .listRaisedWarnings()
          .map(({ message }) => message);

      consumer.handle(({ value }) => void got.push(value));
      await cluster.pass(10_000);
      const { pending, deadLettered, awaitedVersion } = await cluster.settle(consumer.info());
      assert.deepEqual([got.splice(0), pending, deadLettered, awaitedVersion], [[{ cents: 3 }], 2, 0, '1.1.0']);
      assert.match(listStopped().join(), /Event 1 has version 1\.1\.0/);
      assert.equal(warnings.filter((text) => text.startsWith('a consumer waits for a program')).length, 1);

      newer.consumer(orders, 'billing', options).handle(({ value }) => void got.push(value));
      await cluster.pass(100);
      assert.deepEqual(got, [{ cents: 1, coupon: 'half' }, { cents: 2 }]);
      const info = await cluster.settle(consumer.info());
      assert.deepEqual([info.pending, info.redelivered, info.awaitedVersion, listStopped()], [0, 0, undefined, []]);
    });
  }

  it('refuses only the later versions of its own event', () => {
    const accepts = createVersionFilter({ pattern, version: '2.1.0' });
    const versions = ['1.9.0', '2.0.0', '2.1.0-rc.1', '2.1.0', '2.1.1', '2.10.0', '3.0.0'];
    assert.deepEqual(
      versions.filter((version) => !accepts(`${version} ${pattern}`)),
      ['2.1.1', '2.10.0', '3.0.0'],
    );
    assert.equal(accepts('3.0.0 /billed'), true);
    assert.equal(createVersionFilter({ pattern, version: undefined })(`1.0.0 ${pattern}`), false);
  });

  it('fails a later version that a leader of 0.4.0 delivers', () => {
    const convert = refuseLaterVersionsFrom040((event) => event, createVersionFilter({ pattern, version: '1.0.0' }));
    const event = { topic: '/order/1/placed', value: 1, source: 'a', captures: {}, headers: {} };
    assert.equal(convert(event), event);
    const later = { ...event, headers: { 'scalebus-version': `1.1.0 ${pattern}` } };
    assert.throws(() => convert(later), { code: 'incompatible' });
  });
});
