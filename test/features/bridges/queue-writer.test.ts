import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { BridgeLab } from './bridge-lab.ts';

describe('the queue writer of a bridge @slow', function () {
  this.timeout(120_000);

  it('abandons an unresponsive deposed leader, and stores each message once and in order', async () => {
    const lab = new BridgeLab(['a', 'b', 'c']);
    const { cluster } = lab;
    const registry = new MemoryRegistry(cluster.network.machine('registry').clock);
    await lab.open({}, { registry, copies: 3 });
    const leader = must((await lab.info()).parts[0]?.node, 'a leader');
    const writer = cluster.node(leader === 'c' ? 'b' : 'c');
    // The queue keeps only what is not delivered.
    for (const target of lab.targets) target.set('killed');
    const sent: number[] = [];
    const send = (): Promise<void> => writer.bridges.send('up', '/plant/0', sent.push(sent.length + 1));

    // Only a degraded leader is replaced while its link stays. Without the registry, it cannot hand over.
    registry.cutOff(leader);
    cluster.disk(leader).faults.delayMaxMs = 400;
    const degradedMs = cluster.simulator.now() + 20_000;
    while (cluster.simulator.now() < degradedMs) {
      await cluster.settle(send());
      await cluster.pass(100);
    }
    cluster.network.faults.isolate(leader);
    const startMs = cluster.simulator.now();
    const unanswered = send();
    await cluster.pass(100);
    await cluster.settle(Promise.all([unanswered, send()]));
    const tookMs = cluster.simulator.now() - startMs;
    assert.ok(tookMs > 500 && tookMs < 3000, `${tookMs} ms`);

    const readQueue = async (): Promise<unknown[]> => {
      const values: unknown[] = [];
      const queue = await writer.streams.open('bridge.up');
      for await (const { value } of queue.read({ untilNow: true })) values.push(value);
      return values;
    };
    assert.deepEqual(await cluster.settle(readQueue()), sent);
  });
});
