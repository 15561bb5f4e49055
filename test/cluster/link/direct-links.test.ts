import assert from 'node:assert/strict';
import { introduce, LinkWorld } from './link-world.ts';

describe('a direct link, as the registry uses it', () => {
  it('is read in reserved time on both sides, unlike a link between members', async () => {
    const world = new LinkWorld();
    const [a, b] = [await world.add('a'), await world.add('b')];
    introduce(a, b);
    await world.until(() => a.links.findLink('b') !== undefined && b.links.findLink('a') !== undefined);
    assert.deepEqual([a.connections.reservedCount, b.connections.reservedCount], [0, 0]);
    await world.simulator.settle(a.links.direct.dial(b.links.self.address), 1000);
    assert.deepEqual([a.connections.reservedCount, b.connections.reservedCount], [1, 1]);
    await world.stop();
  });
});
