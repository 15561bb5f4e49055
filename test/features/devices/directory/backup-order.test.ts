import assert from 'node:assert/strict';
import { type NodeLocation, orderBackups } from '../../../../src/features/devices/directory/backups/backup-order.ts';

/** Each node is `name host zone`. Returns the first backup of each. */
function listFirstBackups(...nodes: string[]): string {
  const all = nodes.map((node): NodeLocation => {
    const [name = '', host, zone] = node.split(' ');
    return { name, host, zone };
  });
  const orders = all.map((self, at) => orderBackups(self, all.toSpliced(at, 1)));
  return orders.map((order) => order.nodes[0]).join(' ');
}

describe('the backup of the latest values of a node', () => {
  it('is the next node by name if each has its own host, or all share one', () => {
    assert.equal(listFirstBackups('a 1', 'b 2', 'c 3'), 'b c a');
    assert.equal(listFirstBackups('a 1', 'b 1', 'c 1'), 'b c a');
  });

  it('is on another host, and the processes of one host choose different ones', () => {
    assert.equal(listFirstBackups('a 1', 'a.2 1', 'b 2', 'b.2 2', 'c 3', 'c.2 3'), 'b b.2 c c.2 a a.2');
  });

  it('is in another zone', () => {
    assert.equal(listFirstBackups('a 1 x', 'b 2 x', 'c 3 y', 'd 4 y'), 'c d a b');
  });
});
