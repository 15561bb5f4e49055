import assert from 'node:assert/strict';
import type { BridgeEnd, BridgeFailure, BridgeMessage } from '../../../src/features/bridges/api/bridge.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { BridgeLab } from './bridge-lab.ts';

describe('a bridge with many blocked messages among delivered ones', () => {
  it('keeps its lease, and after a crash resends only what it has not stored @slow', async () => {
    const lab = new BridgeLab(['a', 'b', 'c']);
    const { cluster } = lab;
    const got: number[] = [];
    let isAway = true;
    let links = 0;
    const take = ({ value }: BridgeMessage, index: number): BridgeFailure[] => {
      if (isAway && Number(value) % 2 === 1) return [{ index, kind: 'wait', reason: 'no broker' }];
      got.push(Number(value));
      return [];
    };
    const link = {
      send: (batch: readonly BridgeMessage[]) => Promise.resolve(batch.flatMap(take)),
      close: () => Promise.resolve(),
    };
    const connect = (): Promise<typeof link> => {
      links += 1;
      return Promise.resolve(link);
    };
    const end: BridgeEnd = { configure: () => ({ connect }) };
    const registry = new MemoryRegistry(cluster.network.machine('registry').clock);
    for (const node of await cluster.startAll({ data: 'data', registry, copies: 2 })) {
      node.bridges.defineEnd('own', end);
    }
    await cluster.pass(2000);
    await lab.apply({ server: 'own://t0', backup_server: [] });
    await cluster.pass(6000);
    const leader = (await lab.info()).parts[0]?.node ?? '';
    lab.publish(4000, 2, cluster.node(leader));
    await cluster.pass(10_000);
    assert.deepEqual([got.length, links], [2000, 1]);

    // With 2000 open spans, the progress is stored within 200 ms. So 4002 must not come again, and 4004 may.
    lab.publish(2, 2, cluster.node(leader));
    await cluster.pass(250);
    lab.publish(2, 2, cluster.node(leader));
    await cluster.pass(150);
    cluster.kill(leader, 'reset');
    isAway = false;
    await cluster.until(() => new Set(got).size === 4004, 120_000);
    await cluster.pass(1000);
    assert.deepEqual(
      got.slice(2002).filter((value) => value !== 4004),
      lab.published.filter((value) => value % 2 === 1),
    );
    assert.equal((await lab.info()).counters.delivered, 4004);
  });
});
