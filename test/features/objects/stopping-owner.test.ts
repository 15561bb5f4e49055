import assert from 'node:assert/strict';
import { sleep } from '../../../src/base/time/waiting.ts';
import { defineObject, type KeyedObject } from '../../../src/index.ts';
import { ObjectNodes, upTo } from './object-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

describe('an owner that stops', () => {
  it('moves the calls queued behind a running method to the next owner, in order', async () => {
    let pause = (): Promise<void> => Promise.resolve();
    const methods = { add: (object: KeyedObject<number>) => pause().then(() => (object.state += 1)) };
    const nodes = await new ObjectNodes(defineObject('slow', { state: 0, slots: 16, methods })).start('abc', {
      drainMs: 1000,
    });
    const { owner, other } = nodes.place('k');
    const { clock } = nodes.cluster.node(other).parts;
    pause = () => sleep(clock, 700);
    // Together they take longer than a handover may.
    const answers = Promise.all(upTo(30).map(() => nodes.get(other, 'k').add(undefined, { timeoutMs: 60_000 })));
    await nodes.cluster.pass(50);
    const stopped = nodes.cluster.stop(owner);
    assert.deepEqual(await nodes.settle(answers), upTo(30));
    await nodes.settle(stopped);
  });

  it('loses no queued call if the next owner is unresponsive', async () => {
    let pause = (): Promise<void> => Promise.resolve();
    const methods = { add: (object: KeyedObject<number>) => pause().then(() => (object.state += 1)) };
    const nodes = await new ObjectNodes(defineObject('slow', { state: 0, slots: 16, methods })).start('abc', {
      drainMs: 0,
    });
    const { owner } = nodes.place('k');
    const placement = await placementOf(nodes.cluster.node(owner));
    const [, next = '', third = ''] = placement.explain('object:slow', 'k').ranked;
    const { clock } = nodes.cluster.node(third).parts;
    pause = () => sleep(clock, 100);
    const answers = Promise.all(upTo(20).map(() => nodes.get(third, 'k').add(undefined, { timeoutMs: 60_000 })));
    await nodes.cluster.pass(50);
    nodes.cluster.network.machine(next).loop.pause(2000);
    const stopped = nodes.cluster.stop(owner);
    assert.deepEqual(await nodes.settle(answers), upTo(20));
    await nodes.settle(stopped);
  });
});
