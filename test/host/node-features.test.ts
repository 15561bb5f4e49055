import assert from 'node:assert/strict';
import { defineFeature, extend, type Feature, type FeatureHost, type StopStage } from '../../src/host/feature.ts';
import type { NodeState } from '../../src/host/host-node.ts';
import { hostOf, perNode } from '../../src/host/host-of.ts';
import { NodeFeatures } from '../../src/host/node-features.ts';
import { features } from '../../src/node/features.ts';
import { streams } from '../../src/state/streams/feature.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const stages: readonly StopStage[] = ['first', 'work', 'storage', 'last'];

describe('the features of a node', () => {
  let events: string[] = [];
  let node: { name: string; state: NodeState };

  beforeEach(() => {
    events = [];
    node = { name: 'a', state: 'running' };
  });

  const declare = (name: string, more: Pick<Feature, 'needs' | 'stops' | 'startsWhileDraining'> = {}) => {
    const start = () => {
      events.push(`start ${name}`);
      return { stop: () => void events.push(`stop ${name}`) };
    };
    return defineFeature({ name, ...more, load: async () => ({ start }) });
  };
  const host = (...list: ConstructorParameters<typeof NodeFeatures<unknown>>[1]) =>
    new NodeFeatures(node as FeatureHost, list);
  const stop = (own: NodeFeatures<unknown>): Promise<void> => own.stop(stages, (_name, run) => run());

  it('start once, after their dependencies, and stop before them', async () => {
    const base = declare('base');
    const top = declare('top', { needs: [base] });
    const own = host(base, top, declare('unused'));
    const [first, second] = await Promise.all([own.use(top), own.use(top)]);
    assert.equal(first, second);
    await stop(own);
    assert.deepEqual(events, ['start base', 'start top', 'stop top', 'stop base']);
  });

  it('stop in stage and list order, whichever was used first', async () => {
    const list = [declare('locks', { stops: 'last' }), declare('keys'), declare('queue', { stops: 'storage' })];
    const all = [...list, declare('jobs', { stops: 'first' }), declare('fleet')];
    const own = host(...all);
    for (const feature of all.toReversed()) await own.use(feature);
    events = [];
    await stop(own);
    assert.deepEqual(events, ['stop jobs', 'stop fleet', 'stop keys', 'stop queue', 'stop locks']);
  });

  it('are stopped if the stop comes while they load', async () => {
    const slow = declare('slow');
    const own = host(slow);
    await Promise.all([own.use(slow), stop(own)]);
    assert.deepEqual(events, ['start slow', 'stop slow']);
  });

  it('refuse to start on an idle node, and start later', async () => {
    const one = declare('one');
    const own = host(one);
    node.state = 'idle';
    await assert.rejects(own.use(one), { code: 'not-started' });
    node.state = 'running';
    await own.use(one);
    assert.deepEqual(events, ['start one']);
  });

  it('start during shutdown only if draining calls may need them', async () => {
    const [late, other] = [declare('late', { startsWhileDraining: true }), declare('other')];
    const never = declare('never', { startsWhileDraining: true });
    const own = host(late, other, never);
    node.state = 'stopping';
    await stop(own);
    await assert.rejects(own.use(other), { code: 'stopped' });
    await own.use(late);
    node.state = 'stopped';
    await assert.rejects(own.use(never), { code: 'stopped' });
    assert.deepEqual(events, ['start late']);
  });

  it('give an earlier feature what later ones add at its extension point', async () => {
    const [point, other] = [{ name: 'point' }, { name: 'other' }];
    const extensions = [point, other].map((at) => extend(at, async () => ({ createExtension: () => at.name })));
    assert.deepEqual(await host(defineFeature({ name: 'later', extensions })).loadExtensions(point), ['point']);
  });

  it('are listed after all that they reference, and never outlive their dependencies', () => {
    for (const [index, { name, needs = [], uses = [], stops = 'work' }] of features.entries()) {
      const before = new Set<unknown>(features.slice(0, index));
      for (const other of [...needs, ...uses]) assert.ok(before.has(other), `${name} comes before ${other.name}`);
      for (const need of needs) {
        assert.ok(stages.indexOf(stops) <= stages.indexOf(need.stops ?? 'work'), `${name} outlives ${need.name}`);
      }
    }
  });

  it('still work for a module that was added before their first use, while it stops', async () => {
    const cluster = new SimCluster(1, ['a']);
    const real = await cluster.settle(cluster.start('a', { data: 'data' }));
    let count: number | undefined;
    real.parts.onStop('mine', async () => void (count = await real.shared.counter('stops').add(1)));
    await cluster.settle(real.shared.counter('stops').add(1));
    assert.notEqual(hostOf(real).find(streams), undefined);
    await cluster.settle(real.stop());
    assert.equal(count, 2);
  });

  it('keep one value for each node', async () => {
    const nodes = await new SimCluster(1, ['a', 'b']).startAll();
    const ownOf = perNode('test', ({ name }) => ({ name }));
    assert.deepEqual(nodes.map(ownOf), [{ name: 'a' }, { name: 'b' }]);
    for (const one of nodes) assert.equal(ownOf(one), ownOf({ parts: one.parts }));
  });
});
