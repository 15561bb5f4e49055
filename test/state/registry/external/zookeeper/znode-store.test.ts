import assert from 'node:assert/strict';
import { WarningLog } from '../../../../../src/base/warning-log.ts';
import { silentLogger } from '../../../../../src/base/logger.ts';
import { NodeClock } from '../../../../../src/io/nodejs/node-clock.ts';
import { writeHead } from '../../../../../src/state/registry/external/zookeeper/znode-records.ts';
import { ZnodeStore } from '../../../../../src/state/registry/external/zookeeper/znode-store.ts';
import type { Znode, ZookeeperClient } from '../../../../../src/state/registry/external/zookeeper/zookeeper-client.ts';

describe('the znodes of the registry', () => {
  it('treat a lagging leader as data loss, but not a lagging follower', async () => {
    const transactions: Record<'leader' | 'follower', number | undefined> = { leader: 3, follower: 3 };
    const client = {
      // The only call of a reader is the barrier.
      call: async () => void (transactions.follower = transactions.leader),
      async read(path: string): Promise<Znode | undefined> {
        if (transactions.follower === undefined) return undefined;
        const head = writeHead({ transactions: transactions.follower, revision: 0 });
        const text = path === '/shop/head' ? head : path === '/shop/keys' ? '' : '[]';
        return { text, creationStamp: 'first', version: 0, hasChildren: false };
      },
    };
    const faults = new WarningLog(new NodeClock(), silentLogger);
    const store = new ZnodeStore(client as unknown as ZookeeperClient, '/shop', 1000, faults);
    await store.refresh();
    for (const follower of [2, undefined]) {
      transactions.follower = follower;
      assert.deepEqual([(await store.refresh()).transactions, store.hasLostData], [3, false]);
    }
    Object.assign(transactions, { leader: 2, follower: 2 });
    await assert.rejects(store.refresh(), /older data/);
    assert.equal(store.hasLostData, true);
  });
});
