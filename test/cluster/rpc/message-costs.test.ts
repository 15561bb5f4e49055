import assert from 'node:assert/strict';
import { createHook } from 'node:async_hooks';
import { promiseHooks } from 'node:v8';
import { call, type ClusterNode, defineService } from '../../../src/index.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const service = defineService('work', {
  version: '1.0.0',
  methods: { now: call<void, number>(), later: call<void, number>() },
});
const count = 100;

function repeat<T>(work: () => T): T[] {
  return Array.from({ length: count }, work);
}

/** The promises that `work` makes, for each of `count` messages. */
async function countPromises(work: () => unknown): Promise<number> {
  let promises = 0;
  const stopCounting = promiseHooks.onInit(() => void (promises += 1));
  try {
    await work();
  } finally {
    stopCounting();
  }
  return Math.round(promises / count);
}

describe('the overhead of a call or an event', () => {
  let cluster: SimCluster;
  let one: ClusterNode;
  let two: ClusterNode;

  beforeEach(async () => {
    cluster = new SimCluster(1, ['one', 'two']);
    one = await cluster.settle(cluster.start('one'));
    two = await cluster.settle(cluster.start('two'));
  });

  it('is one promise to await an event handler', async () => {
    const results = repeat(() => Promise.resolve());
    one.bus.subscribe('/a', () => results.pop());
    assert.equal(await countPromises(() => repeat(() => one.bus.publish('/a', 1))), 1);
  });

  it('is at most two promises to await a call handler', async () => {
    const result = Promise.resolve(1);
    one.rpc.register(service, { now: () => 1, later: () => result });
    const client = one.rpc.client(service);
    const now = await countPromises(() => Promise.all(repeat(() => client.now())));
    const later = await countPromises(() => Promise.all(repeat(() => client.later())));
    assert.ok(later - now <= 2, `${later} promises, and ${now} without a wait`);
  });

  it('includes no async resource per message from another node', async () => {
    let [handled, resources] = [0, 0];
    const handle = (): number => (handled += 1);
    one.rpc.register(service, { now: handle, later: handle });
    one.bus.subscribe('/a', handle);
    await cluster.pass(500);
    const hook = createHook({ init: (_id, type) => void (resources += type === 'scalebus' ? 1 : 0) }).enable();
    try {
      repeat(() => two.bus.publish('/a', 1));
      await cluster.settle(Promise.all(repeat(() => two.rpc.client(service).now())));
      await cluster.until(() => handled === 2 * count);
    } finally {
      hook.disable();
    }
    assert.ok(resources < count / 2, `${resources} resources`);
  });

  it('does not include retaining the handler of a local call beyond its registration', async () => {
    const client = one.rpc.client(service);
    for (const answer of [1, 2]) {
      const registration = one.rpc.register(service, { now: () => answer, later: () => answer });
      assert.deepEqual([await client.now(), await client.now()], [answer, answer]);
      registration.stop();
    }
  });
});
