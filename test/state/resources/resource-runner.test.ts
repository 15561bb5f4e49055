import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { findOpening } from '../../../src/host/readiness.ts';
import type { ResourceKind } from '../../../src/host/resource-kind.ts';
import { fillStore } from '../../fill-store.ts';
import { Plant, recordingKind } from './plant.ts';

describe('resources on their nodes', function () {
  this.timeout(120_000);

  it('run where names or tags select them, and restart only for a change of their fields', async () => {
    const plant = await Plant.of({ a: {}, b: { tags: { zone: '01' } } });
    const calls = { a: [], b: [] };
    for (const [name, own] of Object.entries(calls)) plant.node(name).resources.define('k', recordingKind(own));
    await plant.apply('{ kind: k, name: x, pin: 0123, nodes: { zone: 01 } }');
    assert.deepEqual(calls, { a: [], b: ['start x 0123'] });
    await plant.apply('{ kind: k, name: x, pin: 0123 } # everywhere');
    await plant.apply('{ kind: k, name: x, pin: 123, nodes: [a] }');
    assert.deepEqual(calls, { a: ['start x 0123', 'replaced x', 'start x 123'], b: ['start x 0123', 'removed x'] });
  });

  it('start in the order of stage and `needs`, and stop in reverse order', async () => {
    const plant = await Plant.of({ a: {} });
    const calls: string[] = [];
    for (const stage of ['listener', 'work', 'settings'] as const) {
      plant.resources.define(stage, recordingKind(calls, { stage }));
    }
    await plant.apply(
      '{ kind: listener, name: 4 }',
      '{ kind: work, name: 3, needs: work/2 }',
      '{ kind: work, name: 2 }',
      '{ kind: settings, name: 1 }',
    );
    await assert.rejects(plant.settle(plant.resources.delete(['work/2'])), /work\/3 needs work\/2/);
    await plant.settle(plant.stop('a'));
    assert.equal(calls.map((call) => call.at(-1)).join(''), '12344321');
  });

  it('report failing, slow and unresponsive nodes, which delay no other node and catch up', async () => {
    const plant = await Plant.of({ a: {}, b: {}, c: {}, d: {} });
    const calls: string[] = [];
    const running = { stop: (): void => undefined };
    let isBroken = true;
    let finish: (() => void) | undefined;
    plant.resources.define('k', recordingKind(calls));
    plant
      .node('b')
      .resources.define('k', recordingKind([], { start: () => (isBroken ? assert.fail('no disk') : running) }));
    plant
      .node('c')
      .resources.define(
        'k',
        recordingKind([], { start: () => new Promise((resolve) => (finish = () => resolve(running))) }),
      );
    plant.network.machine('d').loop.pause(3000);
    const start = plant.simulator.now();
    await plant.commit('{ kind: k, name: x }');
    await plant.until(() => calls.length > 0);
    assert.ok(plant.simulator.now() - start < 50);
    const reports = await plant.settle(plant.resources.wait(1, 500));
    assert.deepEqual(
      reports.map(({ state }) => state),
      ['ready', 'failed', 'starting', 'unreachable'],
    );
    assert.deepEqual(reports[1]?.resources, [{ id: 'k/x', state: 'failed', reason: 'no disk' }]);
    await plant.pass(10_000);
    assert.match((await plant.settle(plant.resources.status()))[2]?.resources[0]?.reason ?? '', /not answered/);
    isBroken = false;
    finish?.();
    await plant.pass(30_000);
    await plant.apply('{ kind: k, name: x }');
  });

  it('are retried at least every 30 seconds, however long they have failed', async () => {
    const plant = await Plant.of({ a: {} });
    let tries = 0;
    plant.resources.define('k', recordingKind([], { start: () => assert.fail(`try ${(tries += 1)}`) }));
    await plant.commit('{ kind: k, name: x }');
    for (let count = 1; count <= 14; count += 1) await plant.until(() => tries >= count, 30_100);
  });

  it('keep a starting node unready until each listener was tried, but never make it unready later', async () => {
    const plant = new Plant(1, ['a']);
    await plant.add('a');
    const define = (name: string, kinds: Record<string, ResourceKind>): void =>
      Object.entries(kinds).forEach(([kind, one]) => plant.node(name).resources.define(kind, one));
    const [door, work] = [recordingKind([], { stage: 'listener' }), recordingKind([])];
    define('a', { slow: door, broken: door, door, work });
    await plant.apply(
      '{ kind: slow, name: x }',
      '{ kind: broken, name: x }',
      '{ kind: work, name: x }',
      '{ kind: door, name: x, needs: work/x }',
    );
    const started = plant.start('b', { registry: plant.registry });
    const { startup } = plant.node('b');
    let open: (() => void) | undefined;
    // Its door needs a kind that it lacks.
    define('b', {
      slow: { ...door, start: () => new Promise((resolve) => (open = () => resolve({ stop: () => undefined }))) },
      broken: { ...door, start: () => Promise.reject(new ClusterError('unavailable', 'not now')) },
      door,
    });
    await plant.settle(started);
    await plant.until(() => open !== undefined);
    assert.ok(startup.parts().every(({ state }) => state === 'ready'));
    assert.equal(findOpening(startup), 'listeners');
    open?.();
    await plant.pass(5000);
    assert.equal(findOpening(startup), undefined);
    open = undefined;
    await plant.commit('{ kind: slow, name: y }');
    await plant.until(() => open !== undefined);
    assert.equal(findOpening(startup), undefined);
  });

  it('delay a listener until the parts of the node and its dependencies are ready', async () => {
    const plant = await Plant.of({ a: {} });
    const calls: string[] = [];
    plant.resources.define('door', recordingKind(calls, { stage: 'listener' }));
    plant.resources.define(
      'k',
      recordingKind([], { start: ({ fields }) => (fields['ok'] === true ? { stop: () => undefined } : assert.fail()) }),
    );
    const { startup } = plant.node('a');
    startup.add('database', new Promise(() => undefined), 500);
    const [report] = await plant.try(
      '{ kind: door, name: free }',
      '{ kind: door, name: strict, needs: k/x }',
      '{ kind: k, name: x }',
    );
    assert.deepEqual(
      report?.resources.slice(1).map(({ reason }) => reason),
      ['it waits for database', 'it waits for k/x'],
    );
    await assert.rejects(startup.whenReady(), /database did not start: not ready after 500 ms/);
    startup.add('database', Promise.resolve());
    await plant.pass(100);
    assert.deepEqual(calls, ['start free']);
    await plant.apply('{ kind: k, name: x, ok: true }');
    assert.deepEqual(calls, ['start free', 'start strict']);
  });

  it('run from the disk without the registry, but not if the registry responds', async () => {
    const plant = await Plant.of({ a: {}, b: { data: 'data' } });
    const calls: string[] = [];
    const restartAfter = async (version: number): Promise<void> => {
      await plant.pass(1000);
      plant.failPower('b');
      await plant.commit(`{ kind: k, name: x, v: ${version} }`);
      const node = await plant.add('b', { data: 'data' });
      node.resources.define('k', recordingKind(calls));
      await plant.settle(node.startup.whenReady());
    };
    plant.resources.define('k', recordingKind([]));
    await plant.apply('{ kind: k, name: x, v: 1 }');
    await restartAfter(2);
    plant.registry.cutOff('b');
    await restartAfter(3);
    assert.deepEqual(calls, ['start x 2', 'start x 2']);
    assert.equal((await plant.settle(plant.node('b').resources.get()))[0]?.revision, 2);
    plant.registry.reconnect('b');
    await plant.until(() => calls.at(-1) === 'start x 3');
  });

  it('are written to a full disk when it has space again', async () => {
    const plant = await Plant.of({ a: {}, b: { data: 'data' } });
    const calls: string[] = [];
    const { faults } = plant.disk('b');
    const { totalBytes } = faults;
    plant.resources.define('k', recordingKind([]));
    await plant.apply('{ kind: k, name: x, v: 1 }');
    faults.totalBytes = 1;
    await plant.pass(6000);
    await plant.apply('{ kind: k, name: x, v: 2 }');
    await plant.pass(6000);
    faults.totalBytes = totalBytes;
    await plant.pass(10_000);
    plant.failPower('b');
    plant.registry.cutOff('b');
    const node = await plant.add('b', { data: 'data' });
    node.resources.define('k', recordingKind(calls));
    await plant.settle(node.startup.whenReady());
    assert.deepEqual(calls, ['start x 2']);
  });

  it('are written to a full state store, so that a start without the registry revives no deleted account', async () => {
    const plant = await Plant.of({ a: {}, b: { data: 'data' } });
    await plant.apply('{ kind: account, name: e, key: a very long secret text }');
    await plant.pass(1000);
    fillStore(plant.node('b'));
    await plant.done(plant.resources.delete(['account/e']));
    await plant.pass(1000);
    plant.failPower('b');
    plant.registry.cutOff('b');
    const node = await plant.add('b', { data: 'data' });
    await plant.settle(node.startup.whenReady());
    assert.equal(node.parts.access.accounts.has('e'), false);
  });

  it('run from the disk while the only voter is down, and report that it must return', async () => {
    const [voter, client] = [
      { data: 'data', registry: true },
      { data: 'data', registry: false },
    ];
    const plant = await Plant.of({ b: voter, a: client });
    await plant.apply('{ kind: account, name: e, key: a very long secret text }');
    await plant.pass(1000);
    plant.failPower();
    const node = await plant.add('a', client);
    await plant.settle(node.startup.whenReady());
    assert.ok(node.parts.access.accounts.has('e'));
    await assert.rejects(plant.commit('{ kind: role, name: r }'), /start its voters again/);
    await plant.add('b', voter);
    await plant.pass(10_000);
    await plant.apply('{ kind: role, name: r }');
    const late = await plant.add('c', client);
    await plant.settle(late.startup.whenReady());
    assert.ok(late.parts.access.accounts.has('e'));
  });

  it('log an error for voters that stay away, but not for those that only start later', async () => {
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (message: string) => void errors.push(message) };
    const voter = { data: 'data', registry: true };
    const client = { data: 'data', registry: false };
    const plant = await Plant.of({ b: voter, a: client });
    await plant.apply('{ kind: role, name: r }');
    await plant.pass(1000);
    const restartClientAlone = async (): Promise<void> => {
      plant.failPower();
      await plant.add('a', { ...client, logger });
      await plant.pass(20_000);
    };
    await restartClientAlone();
    await plant.add('b', voter);
    await plant.pass(60_000);
    assert.deepEqual([...errors], []);
    await restartClientAlone();
    await plant.pass(60_000);
    assert.deepEqual(
      errors.map((text) => text.split(/[,;]/)[0]),
      ['this node has found no voter of the registry', 'resources cannot be read'],
    );
  });

  it('say what to add to a cluster without a registry', async () => {
    const plant = await Plant.of({ a: { registry: false } });
    await assert.rejects(plant.commit('{ kind: role, name: r }'), /--registry/);
  });
});
