import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { pickRandom, SeededRandom } from '../../../../src/base/random.ts';
import { findPartitionMove } from '../../../../src/state/streams/machine/partition-moves.ts';

/** The first letter of a node is its zone. */
const zoneOf = (node: string): string => node.charAt(0);

/** Makes all moves, and returns how many have copied records. The first replica of a partition is its leader. */
function spread(all: string[][], nodes: readonly string[], domains = [zoneOf]): number {
  for (let [count, copied] = [0, 0]; count < 1000; count += 1) {
    const places = all.map(([leader = '', ...followers]) => ({ leader, followers, electable: followers }));
    const move = findPartitionMove(places, nodes, domains);
    if (move === undefined) return copied;
    const { index, from, to } = move;
    if (from !== undefined) copied += 1;
    const before = must(all[index], 'a partition');
    assert.equal(before.includes(to), from === undefined);
    all[index] =
      from === undefined ? [to, ...before.filter((one) => one !== to)] : before.with(before.indexOf(from), to);
  }
  return assert.fail('the moves do not end');
}

function measureGap(names: readonly (string | undefined)[], nodes: readonly string[]): number {
  const counts = nodes.map((node) => names.filter((name) => name === node).length);
  return Math.max(...counts) - Math.min(...counts);
}

describe('partition moves', () => {
  it('end with an even distribution, from any initial state', () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const random = new SeededRandom(seed);
      const nodes = 'abcdefgh'.split('').slice(0, 3 + random.below(6));
      const [used, copies] = [nodes.slice(0, 3 + random.below(nodes.length - 2)), 2 + random.below(2)];
      const all = Array.from({ length: 2 + random.below(23) }, () => {
        const names = new Set<string>();
        while (names.size < copies) names.add(pickRandom(random, used));
        return [...names];
      });
      spread(all, nodes);
      assert.ok(
        measureGap(
          all.map(([leader]) => leader),
          nodes,
        ) <= 1,
        `leaders with seed ${seed}`,
      );
      assert.ok(measureGap(all.flat(), nodes) <= 2, `replicas with seed ${seed}`);
    }
  });

  it('copy only what a new node gets', () => {
    const all = Array.from({ length: 12 }, (_, at) => 'abcab'.split('').slice(at % 3, (at % 3) + 3));
    assert.equal(spread(all, 'abcd'.split('')), 36 / 4);
  });

  it('keep a replica in each zone', () => {
    const nodes = ['x1', 'x2', 'x3', 'y1', 'y2', 'z1'];
    const all = Array.from({ length: 12 }, () => ['x1', 'y1', 'z1']);
    spread(all, nodes);
    assert.deepEqual(new Set(all.map((names) => names.map(zoneOf).toSorted().join(''))), new Set(['xyz']));
    assert.equal(
      measureGap(
        all.map(([leader]) => leader),
        nodes,
      ),
      0,
    );
  });

  it('need no search for a chain of transfers while the leaders are balanced', () => {
    const nodes = Array.from({ length: 15 }, (_, at) => `n${at}`);
    let reads = 0;
    const all = nodes.map((leader, at) => {
      const followers = [1, 2].map((step) => `n${(at + step) % nodes.length}`);
      return {
        leader,
        followers,
        get electable() {
          reads += 1;
          return followers;
        },
      };
    });
    assert.deepEqual([findPartitionMove(all, nodes, []), reads], [undefined, 0]);
  });

  it('assign nothing to an excluded node, and no leadership to a follower that is not electable', () => {
    const all = Array.from({ length: 4 }, () => ({ leader: 'a', followers: ['b', 'c'], electable: ['c'] }));
    assert.equal(findPartitionMove(all, ['a', 'b'], []), undefined);
    assert.deepEqual(findPartitionMove(all, ['a', 'b', 'c'], []), { index: 0, to: 'c' });
  });
});
