import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.js';
import { ReplicaCluster } from './replica-cluster.js';

describe('a leader that is replaced while a recorded event awaits replication', () => {
  it('warns, reports a gap, fails the publisher, and logs no handler error', async () => {
    const lines: string[] = [];
    const note = (message: string): void => void lines.push(message);
    const nodes = new ReplicaCluster(['a', 'b', 'c'], { logger: { ...silentLogger, warn: note, error: note } });
    const { cluster } = nodes;
    await nodes.start('a', 'b', 'c');
    await nodes.define('a', { copies: 3, strict: true, topics: ['/jobs/*'] });
    await nodes.append('a', 'one');
    for (const other of ['b', 'c']) {
      cluster.network.faults.cut('a', other);
      cluster.network.faults.cut(other, 'a');
    }
    const publishing = cluster.node('a').bus.publishConfirmed('/jobs/1', 'two', { level: 'handled' });
    await nodes.append('b', 'three');
    await cluster.pass(12_000);
    cluster.network.faults.heal();
    await cluster.pass(15_000);
    assert.equal((await publishing).missing[0]?.node, 'a');
    assert.deepEqual((await nodes.read('b')).map(String).toSorted(), ['gap', 'one', 'three']);
    assert.ok(lines.some((line) => line.startsWith('a stream may miss events')));
    assert.deepEqual(
      lines.filter((line) => line.includes('handler')),
      [],
    );
    nodes.killAll();
  });
});
