import assert from 'node:assert/strict';
import { sleep } from '../../src/base/time/waiting.ts';
import { call, defineService } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const receipts = defineService('receipts', { version: '1.0.0', methods: { confirm: call<number, unknown>() } });

describe('the order of modules and handlers in a shutdown', () => {
  it('runs no handler for another node beside a module that stops', async () => {
    const cluster = new SimCluster(1, ['store', 'worker']);
    const store = await cluster.settle(cluster.start('store'));
    const worker = await cluster.settle(cluster.start('worker'));
    const seen: string[] = [];
    worker.bus.subscribe('/saved', () => seen.push('event'));
    worker.bus.respond('/saved', () => seen.push('request'));
    worker.rpc.register(receipts, { confirm: () => seen.push('call') });
    store.bus.subscribe('/results', () => {
      seen.push('results');
      store.bus.publish('/saved', 1);
      return Promise.allSettled([store.bus.request('/saved', 1), store.rpc.client(receipts).confirm(1)]);
    });
    worker.parts.onStop('results', async () => {
      worker.bus.publish('/results', 1);
      await sleep(store.parts.clock, 2000);
    });
    await cluster.pass(1000);
    await cluster.settle(cluster.stop('worker'));
    assert.deepEqual(seen, ['results']);
  });

  it('refuses a hook without a name, which would never run', async () => {
    const cluster = new SimCluster(1, ['a']);
    const { parts } = await cluster.settle(cluster.start('a'));
    const withoutName = (): unknown => Reflect.apply(parts.onStop.bind(parts), undefined, [async () => undefined]);
    assert.throws(withoutName, { code: 'invalid-options', message: /onStop\(name, stop\)/ });
  });
});
