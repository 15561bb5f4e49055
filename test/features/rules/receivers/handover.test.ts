import assert from 'node:assert/strict';
import { receiverOf, ReceiverSite, ruleOf } from './receiver-site.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

describe('a message that is on its way while the queue of its receiver moves', () => {
  async function start(names: string[]): Promise<ReceiverSite> {
    const site = await ReceiverSite.start(names);
    await site.apply(ruleOf('hot'), receiverOf('team', ', groupWait: 0ms, groupInterval: 6s'));
    site.answerMs = 4000;
    return site;
  }

  it('is not repeated if its node stops', async () => {
    for (const stopped of ['a', 'b']) {
      const site = await start(['a', 'b']);
      await site.send('/hot/b1', 1, 300);
      await site.plant.settle(site.plant.stop(stopped));
      await site.plant.pass(20_000);
      assert.deepEqual(site.changesAt('/team'), ['b1 raised'], `after ${stopped} has stopped`);
    }
  });

  it('is not repeated if a new node takes the queue', async () => {
    const site = await start(['a']);
    const placement = await site.plant.settle(placementOf(site.plant.node('a')));
    const findOwner = (): unknown => placement.explain('messages/receiver/team', 'queue').owner;
    await site.add('b');
    // A new node gets its share after about five seconds.
    await site.plant.pass(3000);
    await site.send('/hot/b1', 1, 300);
    assert.equal(findOwner(), 'a');
    await site.plant.pass(20_000);
    assert.equal(findOwner(), 'b');
    assert.deepEqual(site.changesAt('/team'), ['b1 raised']);
  });
});
