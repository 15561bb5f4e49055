import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { PlacedNodes } from './placed-nodes.ts';

const names = ['a', 'b', 'c'];

describe('placement on whole nodes', () => {
  it('assigns each slot one owner and one follower, and routes calls to the owner from any node', async () => {
    const nodes = new PlacedNodes(1, [...names, 'caller']);
    for (const name of names) await nodes.start(name);
    await nodes.start('caller', { joins: false });
    await nodes.calm();
    for (const [index, from] of [...names, 'caller'].entries()) {
      const answer = await nodes.call(from, 'k', `w${index}`);
      assert.equal(answer.split(' ').length, index + 1);
    }
    const owners = names.map((name) => nodes.placement(name).explain('words', 'k').owner);
    assert.equal(new Set(owners).size, 1);
  });

  it('fails over to the follower when the owner fails', async () => {
    const nodes = new PlacedNodes(2, names);
    for (const name of names) await nodes.start(name);
    await nodes.calm();
    await nodes.call('a', 'k', 'one');
    const { owner, state } = nodes.placement('a').explain('words', 'k');
    assert.equal(state, 'placed');
    nodes.kill(owner ?? '');
    const [other = ''] = nodes.roles.keys();
    // The link may end while the call is on its way.
    assert.equal(await nodes.call(other, 'k', 'two', { repeat: true }), 'one two');
    await nodes.calm();
  });

  it('hands slots over to a node that joins, and to the others when one stops @slow', async () => {
    const nodes = new PlacedNodes(3, names);
    for (const name of ['a', 'b']) await nodes.start(name);
    await nodes.calm();
    for (let key = 0; key < 100; key += 1) await nodes.call('a', `k${key}`, 'one');
    await nodes.start('c');
    await nodes.cluster.until(() => (nodes.placement('c').info()[0]?.owned ?? 0) > 10);
    await nodes.calm();
    assert.equal(nodes.roles.get('c') === undefined, false);
    await nodes.stop('a');
    for (let key = 0; key < 100; key += 1) assert.equal(await nodes.call('b', `k${key}`, 'two'), 'one two');
    await nodes.calm();
    await nodes.stop('b');
    for (let key = 0; key < 100; key += 1) assert.equal(await nodes.call('c', `k${key}`, ''), 'one two');
  });

  it('applies a retried change once, whenever the owner fails @slow', async () => {
    for (let seed = 10; seed < 16; seed += 1) {
      const nodes = new PlacedNodes(seed, names);
      for (const name of names) await nodes.start(name);
      await nodes.calm();
      const { owner = '' } = nodes.placement('a').explain('words', 'k');
      const caller = names.find((name) => name !== owner) ?? '';
      const answer = nodes.send(caller, 'k', 'one', { repeat: true });
      await nodes.cluster.pass((seed - 10) / 4);
      nodes.kill(owner);
      assert.equal(await nodes.cluster.settle(answer), 'one', `sim seed ${seed}`);
      assert.equal(await nodes.call(caller, 'k', ''), 'one');
    }
  });

  it('serves nothing and warns while two nodes differ in the number of slots', async () => {
    const nodes = new PlacedNodes(4, ['a', 'b']);
    const warnings: string[] = [];
    await nodes.start('a', {
      joins: false,
      logger: { ...silentLogger, warn: (text: string) => void warnings.push(text) },
    });
    await nodes.start('b', { joins: false });
    nodes.join('a');
    nodes.placement('b').join({ name: 'words', slots: 8, handle: ({ body }) => ({ answer: body }) });
    await assert.rejects(nodes.call('a', 'k', 'w'), { code: 'unavailable' });
    assert.match(warnings.join(), /nodes differ in the slots/);
    const concerns = healthOf(nodes.cluster.node('a'));
    assert.match(concerns.listRaisedWarnings()[0]?.message ?? '', /^Node b defines other `slots`/);
    await nodes.stop('b');
    assert.equal(await nodes.call('a', 'k', 'w'), 'w');
    await nodes.cluster.until(() => concerns.listRaisedWarnings().length === 0);
  });

  it('is ready when all slots have owners and followers', async () => {
    const nodes = new PlacedNodes(6, ['a', 'b']);
    for (const name of ['a', 'b']) await nodes.start(name);
    const { startup } = nodes.cluster.node('a');
    assert.equal(startup.parts().find(({ name }) => name === 'placement of words')?.state, 'starting');
    await nodes.cluster.settle(startup.whenReady());
    assert.ok(nodes.info('a').owned + nodes.info('b').owned > 0);
    assert.equal(nodes.info('a').incomplete, 0);
  });

  it('reports a missing role, a missing owner and an expired deadline', async () => {
    const nodes = new PlacedNodes(5, ['a']);
    await nodes.start('a');
    await assert.rejects(nodes.call('a', 'k', 'w', { timeoutMs: 50 }), { code: 'unavailable' });
    await assert.rejects(nodes.call('a', 'k', 'w', { role: 'other' }), { code: 'not-found' });
    await assert.rejects(nodes.call('a', '', 'w'), { code: 'invalid-value' });
    await assert.rejects(nodes.call('a', 'half \uD83D', 'w'), { code: 'invalid-value' });
    assert.throws(() => nodes.join('a'), { code: 'in-use' });
    assert.equal(await nodes.call('a', 'k', 'w'), 'w');
  });
});
