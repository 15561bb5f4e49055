import assert from 'node:assert/strict';
import type { KeyedObject } from '../../../src/index.ts';
import type { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { counter, ObjectNodes, upTo } from './object-nodes.ts';

describe('a method that only the new version of a type has', () => {
  let cluster: SimCluster;
  let key: string;
  const call = (from: string, method: string, input?: unknown, timeout: '30s' | '2s' = '30s'): Promise<unknown> =>
    cluster.node(from).objects.get('counter', key)[method]?.(input, { timeout }) ?? assert.fail();

  beforeEach(async () => {
    const nodes = await new ObjectNodes(counter).start('a');
    ({ cluster } = nodes);
    await nodes.startCaller('c');
    const { objects } = await nodes.startCaller('b');
    const methods = { ...counter.definition.methods, double: (object: KeyedObject<number>) => (object.state *= 2) };
    await cluster.settle(objects.define('counter', { ...counter.definition, methods }));
    await cluster.pass(20_000);
    key =
      upTo(50)
        .map(String)
        .find((one) => nodes.place(one).owner === 'a') ?? assert.fail();
  });

  afterEach(() => {
    for (const name of cluster.running) cluster.kill(name, 'reset');
  });

  for (const from of ['b', 'c']) {
    it(`waits for the new owner and keeps its order among the waiting calls of ${from}`, async () => {
      const calls = Promise.all([
        call(from, 'add', 3),
        call(from, 'double'),
        call(from, 'add', 1),
        call(from, 'double'),
      ]);
      await cluster.pass(2000);
      await cluster.settle(cluster.stop('a'));
      assert.deepEqual(await cluster.settle(calls), [3, 8, 4, 16]);
    });
  }

  for (const from of ['a', 'c']) {
    it(`blocks no later call of ${from}`, async () => {
      const waiting = assert.rejects(call(from, 'double'), { code: 'unavailable' });
      assert.equal(await cluster.settle(call(from, 'add', 3), 1000), 3);
      await cluster.pass(2000);
      assert.equal(await cluster.settle(call(from, 'add', 1), 100), 4);
      await cluster.settle(waiting);
    });
  }

  it('names both nodes if the old owner stays', async () => {
    const message = /node b has double, but the owner a runs another version/;
    await assert.rejects(cluster.settle(call('a', 'double', undefined, '2s')), { code: 'unavailable', message });
  });

  it('waits if the definition has not yet reached the caller', async () => {
    const { objects } = await cluster.settle(cluster.start('d'));
    const methods = { ...counter.definition.methods, triple: (object: KeyedObject<number>) => (object.state *= 3) };
    const calling = objects
      .define('counter', { ...counter.definition, methods })
      .then(() => call('a', 'triple', undefined, '2s'));
    await assert.rejects(cluster.settle(calling), { code: 'unavailable', message: /node d has triple/ });
  });

  it('is known not to have run if the old owner becomes unresponsive before the timeout', async () => {
    const calling = cluster.node('c').objects.get('counter', key)['double']?.(undefined, { timeoutMs: 900 });
    const waiting = assert.rejects(calling ?? assert.fail(), { code: 'unavailable', ran: false });
    await cluster.pass(50);
    cluster.kill('a', 'silent');
    await cluster.settle(waiting);
  });

  it('is not found if no node has it within a short timeout', async () => {
    const object = cluster.node('c').objects.get('counter', key);
    const calling = object['triple']?.(undefined, { timeoutMs: 300 }) ?? assert.fail();
    await assert.rejects(cluster.settle(calling), { code: 'not-found' });
  });

  it('fails when the last node that has it leaves, and after a second if none has it', async () => {
    const missing = { code: 'not-found', message: /has no method \w+; it has add, value \(at a\)$/ };
    await assert.rejects(cluster.settle(call('c', 'triple'), 1500), missing);
    const waiting = assert.rejects(call('c', 'double'), missing);
    await cluster.pass(1000);
    await cluster.settle(cluster.stop('b'));
    await cluster.settle(waiting, 5000);
  });
});
