import assert from 'node:assert/strict';
import { silentLogger } from '../../src/base/logger.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { call, type ClusterNode, defineService } from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const receipts = defineService('receipts', { version: '1.0.0', methods: { confirm: call<number, unknown>() } });

describe('the order of modules and handlers in a shutdown', () => {
  let cluster: SimCluster;
  let store: ClusterNode;
  let worker: ClusterNode;
  let hints: string[];
  const pause = (ms: number): Promise<void> => sleep(store.parts.clock, ms);

  async function start(options: Parameters<SimCluster['start']>[1]): Promise<void> {
    hints = [];
    const warn = (text: string): void => {
      if (text.includes('stopOrder')) hints.push(text);
    };
    cluster = new SimCluster(1, ['store', 'worker']);
    store = await cluster.settle(cluster.start('store', { data: '/data', registry: true }));
    worker = await cluster.settle(cluster.start('worker', { ...options, logger: { ...silentLogger, warn } }));
  }

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const [title, options, expected, hintCount] of [
    ['runs no handler beside a module that stops, and names the option', {}, [], 1],
    ['gives no hint to a program that has chosen `handlers-first`', { stopOrder: 'handlers-first' }, [], 0],
    [
      'lets other nodes answer a module with `modules-first`',
      { stopOrder: 'modules-first' },
      ['call', 'event', 'request'],
      0,
    ],
  ] as const) {
    it(title, async () => {
      await start(options);
      const seen: string[] = [];
      worker.bus.subscribe('/saved', () => seen.push('event'));
      worker.bus.respond('/saved', () => seen.push('request'));
      worker.rpc.register(receipts, { confirm: () => seen.push('call') });
      store.bus.subscribe('/results', () => {
        store.bus.publish('/saved', 1);
        return Promise.allSettled([store.bus.request('/saved', 1), store.rpc.client(receipts).confirm(1)]);
      });
      worker.parts.onStop('results', async () => {
        worker.bus.publish('/results', 1);
        await pause(2000);
      });
      await cluster.pass(1000);
      await cluster.settle(cluster.stop('worker'));
      assert.deepEqual([seen.toSorted(), hints.length], [expected, hintCount]);
    });
  }

  it('logs no stopOrder hint for a quick module, or for a slow built-in one', async () => {
    await start({});
    hostOf(worker).parts.onStop('built-in', () => pause(3000));
    worker.parts.onStop('quick', () => pause(500));
    await cluster.settle(cluster.stop('worker'));
    assert.deepEqual(hints, []);
  });

  it('stops jobs, modules and then handlers with `modules-first`, and handlers can still store data', async () => {
    await start({ stopOrder: 'modules-first' });
    const steps: string[] = [];
    await cluster.settle(store.streams.define('bills'));
    const bills = await cluster.settle(worker.streams.open('bills'));
    worker.bus.subscribe('/order', async () => {
      await pause(4000);
      await bills.append(1);
      steps.push('handler');
    });
    const bill = async (): Promise<void> => {
      worker.bus.publish('/order', 1);
      void worker.stop();
      await pause(1000);
      steps.push('job');
    };
    worker.parts.onStop('results', async () => void steps.push('module'));
    await cluster.settle(worker.jobs.define('bill', {}, bill));
    await cluster.settle(store.jobs.start('bill', { id: 'one' }));
    await cluster.until(() => worker.state === 'stopped');
    assert.deepEqual(steps, ['job', 'module', 'handler']);
  });
});
