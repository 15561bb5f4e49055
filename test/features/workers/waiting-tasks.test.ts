import assert from 'node:assert/strict';
import { defineService, oneWay } from '../../../src/cluster/rpc/contract.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { Metrics } from '../../../src/io/metrics/api.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { WorkerSite } from './worker-site.ts';

const group = { group: 'own', topics: ['/own/{id}'] };
const service = { service: 'shop', version: '1.0.0', methods: ['price'], oneWay: ['note'] };
const shop = defineService('shop', { version: '1.0.0', methods: { note: oneWay<number>() } });
const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('the queued tasks of a worker that leaves', function suite() {
  this.timeout(60_000);
  let site: WorkerSite;
  let dropped: number;
  let warnings: string[];

  async function open(options: NodeOptions = {}): Promise<void> {
    [dropped, warnings] = [0, []];
    const metrics: Metrics = {
      counter: (name) => ({ add: (count = 1) => void (dropped += name.includes('worker_dropped') ? count : 0) }),
      gauge: () => ({ set: () => undefined }),
      histogram: () => ({ observe: () => undefined }),
    };
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    site = await WorkerSite.open(false, { ...options, metrics, logger });
  }

  async function send(source: object, count: number): Promise<void> {
    const { bus, rpc } = site.node('a');
    if (source === group) bus.publishMany('/own/x', upTo(count));
    else await site.settle(Promise.all(upTo(count).map((value) => rpc.invoke('shop', 'note', value))));
    await site.pass(300);
  }

  function subscribe(at: string, name?: string): unknown[] {
    const values: unknown[] = [];
    const options = name === undefined ? {} : { group: { name, strategy: 'random' as const } };
    site.node(at).bus.subscribe('/own/*', ({ value }) => void values.push(value), options);
    return values;
  }

  for (const at of ['b', 'c']) {
    it(`go to a member on ${at}, and are not redelivered to other subscriptions`, async () => {
      await open();
      const others = [subscribe(at), subscribe(at, 'other')];
      const worker = await site.take(group);
      await send(group, 1024);
      const member = subscribe(at, 'own');
      await site.pass(300);
      worker.gone.cancel();
      await site.pass(1000);
      const broadcast = { topic: '/own/*', value: 1024, headers: {}, source: 'a', captures: {} };
      await site.settle(hostOf(site.node('b')).clusterParts.bus.bypass.redeliverToGroup(broadcast, 'own', 1000));
      assert.deepEqual([member, others, dropped], [upTo(1025).slice(1), [upTo(1024), upTo(1024)], 0]);
    });

    it(`go to an instance on ${at} with their caller and meta, also after the caller's timeout`, async () => {
      await open();
      const { context, rpc } = await site.add('d', { context: true });
      await site.take({ ...service, lease: '3s' });
      const note = (value: number) => rpc.client(shop).note(value, { timeoutMs: 1000 });
      await site.settle(context.run({ meta: { user: 'u' } }, () => Promise.all([note(0), note(1)])));
      const calls: unknown[] = [];
      site.node(at).rpc.register(shop, { note: (value, { caller, headers }) => calls.push([value, caller, headers]) });
      await site.pass(5000);
      assert.deepEqual(calls, [[1, 'd', { 'scalebus-context': '{"user":"u"}' }]]);
    });
  }

  it('exclude a broadcast that exceeds its permission, which is logged', async () => {
    await open();
    site.user = 'narrow';
    await site.take(group);
    site.node('a').bus.broadcast('/**', 1);
    await site.pass(300);
    assert.match(warnings.join(), /lacks the permission subscribe/);
    assert.doesNotMatch(warnings.join(), /a worker failed/);
  });

  it('are not passed on after their expiry', async () => {
    await open();
    const worker = await site.take(group);
    for (const ttlMs of [100, 200, 9000]) site.node('a').bus.publish('/own/x', ttlMs, { ttlMs });
    const member = subscribe('c', 'own');
    await site.pass(1000);
    worker.gone.cancel();
    await site.pass(1000);
    assert.deepEqual([member, dropped], [[9000], 1]);
  });

  it('skip a member that has just left', async () => {
    await open();
    const worker = await site.take(group);
    await send(group, 30);
    await site.add('d');
    const [member, leaving] = [subscribe('d', 'own'), await site.take(group, 'c')];
    for (const { gone } of [worker, leaving]) gone.cancel();
    await site.pass(1000);
    assert.deepEqual([member.length, dropped], [29, 0]);
  });

  it('pass the hook onDeliver once, and are confirmed when the next worker has settled them', async () => {
    await open({ bus: { hooks: { onDeliver: (event) => ({ ...event, value: [event.value] }) } } });
    const worker = await site.take(group);
    await send(group, 1);
    const report = site.node('a').bus.publishConfirmed('/own/x', 1, { level: 'handled', headers: { unit: 'kg' } });
    const next = await site.take(group, 'c');
    worker.gone.cancel();
    await site.pass(500);
    assert.deepEqual([next.tasks[0]?.value, next.tasks[0]?.headers], [[1], { unit: 'kg' }]);
    assert.equal(await Promise.race([report, Promise.resolve('open')]), 'open');
    await site.tell(next.tasks[0]);
    assert.deepEqual((await site.settle(report)).missing, []);
  });

  for (const [kind, source] of Object.entries({ group, service })) {
    it(`are counted and logged if all workers of a ${kind} leave at the same time`, async () => {
      await open();
      subscribe('c');
      const workers = [await site.take(source), await site.take(source, 'c')];
      await send(source, 20);
      for (const worker of workers) worker.gone.cancel();
      await site.pass(5000);
      assert.deepEqual([dropped, warnings.filter((text) => text.includes('a worker are dropped')).length], [18, 2]);
    });

    it(`go to another worker of a ${kind} when the node stops, except those above the limit`, async () => {
      await open();
      await site.take({ ...source, lease: '1h' });
      await send(source, 1);
      await send(source, 1030);
      const next = [
        await site.take({ ...source, concurrency: 1000 }, 'c'),
        await site.take({ ...source, concurrency: 1000 }, 'a'),
      ];
      await site.settle(site.node('b').stop());
      await site.pass(1000);
      assert.deepEqual([next.flatMap(({ tasks }) => tasks).length, dropped], [1024, 6]);
    });
  }
});
