import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const alarm = "kind: rule\nname: hot\nfrom: '/in/{id}'\neach: id\nalarm: { raise: value > 5 }\n";
const bridge = 'kind: bridge\nname: up\nserver: tcp://cloud\nforwards: [/up/**]\n';

describe('sinks that a new registry does not know', function () {
  this.timeout(180_000);
  let cluster: SimCluster;

  beforeEach(async () => {
    cluster = new SimCluster(1, [...names, 'v']);
    await start('v', ...names);
    await apply(`${alarm}---\n${bridge}`);
    assert.equal(await keep('/in/x', 9), 'kept');
    await cluster.pass(1000);
  });

  const ways: Record<string, () => Promise<void>> = {
    'all nodes start together': async () => {
      wipe(...names);
      await start('v', ...names);
    },
    'the nodes start before the registry, with the resources on their disks': async () => {
      wipe(...names);
      const started = names.map((name) => cluster.start(name, withReplication(['v'])));
      await cluster.pass(15_000);
      await start('v');
      await cluster.settle(Promise.all(started));
    },
    'the nodes go on running': async () => {
      wipe();
      await start('v');
    },
  };
  for (const [way, replace] of Object.entries(ways)) {
    it(`are awaited until they are applied again, when ${way} @slow`, async () => {
      await replace();
      await cluster.pass(20_000);
      assert.deepEqual(await keepAll(), ['retry', 'retry', 'kept']);
      assert.match(concerns('c'), /bridge up.*scalebus registry delete \/takers\/awaited$/);
      const changes: unknown[] = [];
      cluster.node('c').bus.subscribe('/alarm/hot/*', ({ value }) => void changes.push(readField(value, 'change')));
      await apply(`${alarm}---\n${bridge}`);
      await cluster.pass(5000);
      assert.deepEqual(await keepAll(), ['kept', 'kept', 'kept']);
      await cluster.pass(2000);
      assert.deepEqual([changes, concerns('c')], [['cleared'], '']);
      await cluster.settle(cluster.node('b').resources.delete(['rule/hot']));
      await cluster.pass(3000);
      assert.equal(await keep('/in/x', 1), 'kept');
    });
  }

  it('are dropped by one command each or all together, also for a node that returns later @slow', async () => {
    wipe(...names);
    await start('v', 'a', 'b');
    await cluster.pass(70_000);
    const { registry } = cluster.node('a');
    assert.deepEqual(await keepAll(), ['retry', 'retry', 'kept']);
    await cluster.settle(registry.delete('/takers/awaited/bridge/up'));
    assert.deepEqual(await keepAll(), ['retry', 'kept', 'kept']);
    await cluster.settle(registry.delete('/takers/awaited'));
    await cluster.pass(2000);
    assert.deepEqual(await keepAll(), ['kept', 'kept', 'kept']);
    await start('c');
    assert.deepEqual([await keep('/in/x', 1, 'c'), concerns('a'), concerns('c')], ['kept', '', '']);
  });

  it('do not include those that were deleted while a node was down @slow', async () => {
    cluster.kill('c', 'reset');
    await cluster.settle(cluster.node('b').resources.delete(['rule/hot']));
    await start('c');
    assert.deepEqual([await keep('/in/x', 1, 'c'), concerns('c')], ['kept', '']);
  });

  const returns: Record<string, () => Promise<void>> = {
    last: async () => {
      await start('v', 'a', 'b');
      await start('c');
    },
    first: async () => {
      await start('v', 'c');
      await start('a', 'b');
    },
    'with the others': () => start('v', ...names),
    'before it reaches the registry': async () => {
      await start('v', 'a', 'b');
      cluster.network.faults.isolate('c');
      const started = cluster.start('c', withReplication(['v']));
      await cluster.pass(15_000);
      cluster.network.faults.heal();
      await cluster.settle(started);
    },
  };
  for (const [when, restart] of Object.entries(returns)) {
    it(`do not include those that the old registry had deleted, if a node that missed it starts ${when} @slow`, async () => {
      cluster.failPower('c');
      await cluster.settle(cluster.node('b').resources.delete(['rule/hot', 'bridge/up']));
      await cluster.pass(3000);
      wipe('a', 'b');
      await restart();
      await cluster.pass(20_000);
      assert.deepEqual([await keepAll(), concerns('c')], [['kept', 'kept', 'kept'], '']);
    });
  }

  it('do not include those that a program has restarted and then stopped @slow', async () => {
    wipe();
    await start('v');
    await cluster.pass(20_000);
    const durablePublisher = nodeSinksOf(cluster.node('b'));
    const rule = durablePublisher.claim({ kind: 'rule', name: 'hot', patterns: ['/in/*'], group: 'rule/hot' });
    const up = durablePublisher.claim({ kind: 'bridge', name: 'up', patterns: ['/up/**'], group: 'up' });
    await cluster.settle(Promise.all([rule.known(), up.known()]));
    await cluster.settle(Promise.all([durablePublisher.remove('rule', 'hot'), up.withdraw()]));
    await cluster.pass(3000);
    assert.deepEqual(await keepAll(), ['kept', 'kept', 'kept']);
  });

  function wipe(...others: readonly string[]): void {
    cluster.failPower('v', ...others);
    cluster.disk('v').erase();
  }

  async function start(...some: readonly string[]): Promise<void> {
    await cluster.settle(Promise.all(some.map((name) => cluster.start(name, withReplication(['v'])))));
    await cluster.pass(3000);
  }

  async function apply(text: string): Promise<void> {
    const { resources } = cluster.node('b');
    const { revision } = await cluster.settle(resources.apply([{ file: 'f', text }]));
    await cluster.settle(resources.wait(revision));
  }

  async function keep(topic: string, value: number, name = 'b'): Promise<string> {
    const durablePublisher = nodeSinksOf(cluster.node(name));
    return (await cluster.settle(durablePublisher.keep(topic, value, { timeoutMs: 3000 }))).kind;
  }

  async function keepAll(): Promise<readonly string[]> {
    return [await keep('/in/x', 1), await keep('/up/x', 1), await keep('/other', 1)];
  }

  function concerns(name: string): string {
    const found = healthOf(cluster.node(name)).listRaisedWarnings();
    return found
      .flatMap(({ subject, message, remedy }) => (subject.startsWith('takers') ? `${message} ${remedy}` : []))
      .join();
  }
});
