import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

const three = ['a', 'b', 'c'];
const five = [...three, 'd', 'e'];
const patient = { repeat: true, timeoutMs: 30_000 };
let nodes: PlacedNodes;
let registry: MemoryRegistry;

async function start(names: readonly string[], joins = true): Promise<void> {
  for (const name of names) await nodes.start(name, { data: 'data', registry, seeds: ['a:7700', 'c:7700'], joins });
}

/** The replicas are a, b and c. Further nodes come when those are listed. */
async function begin(names: readonly string[]): Promise<void> {
  nodes = new PlacedNodes(1, five, { slots: 1, strict: true, copies: 3 });
  registry = new MemoryRegistry(nodes.cluster.simulator);
  await start(three);
  await nodes.cluster.pass(7000);
  await start(names.slice(3), false);
  await nodes.cluster.pass(2000);
  await nodes.call('a', 'k', 'one');
}

/** Kills the replicas after a change that the restored ones lack. */
async function killAndRestore(...restored: readonly string[]): Promise<void> {
  const backups = restored.map((name) => [name, nodes.cluster.disk(name).backUp()] as const);
  await nodes.call('a', 'k', 'two');
  for (const name of three) nodes.kill(name);
  for (const [name, backup] of backups) nodes.cluster.disk(name).restore(backup);
}

/** The replicas are a and c. The first is restored, and the second runs without the role. */
async function restoreOneOfTwo(): Promise<void> {
  await begin(three);
  nodes.kill('b');
  await nodes.cluster.pass(5000);
  const backup = nodes.cluster.disk('a').backUp();
  await nodes.call('a', 'k', 'two');
  for (const name of ['a', 'c']) nodes.kill(name);
  nodes.cluster.disk('a').restore(backup);
  await start(['c'], false);
  await start(['a', 'b']);
}

function concerns(): string {
  return JSON.stringify(
    [...nodes.roles.keys()].flatMap((name) => healthOf(nodes.cluster.node(name)).listRaisedWarnings()),
  );
}

async function assertWaitsForLast(): Promise<void> {
  await nodes.cluster.pass(13_000);
  const reported = concerns();
  if (nodes.placements.has('c')) nodes.join('c');
  else await start(['c']);
  assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
  assert.match(reported, /node (b and )?c may have/);
}

describe('strict keys whose replicas have all restarted', () => {
  it('wait for a running third replica when two of five nodes were restored', async () => {
    await begin(five);
    await killAndRestore('a', 'b');
    await start(['c'], false);
    await start(['a', 'b']);
    await assertWaitsForLast();
  });

  it('wait while two of three replicas are down @slow', async () => {
    await begin(five);
    await killAndRestore('a');
    await start(['a']);
    nodes.join('d');
    await assertWaitsForLast();
  });

  it('wait for a replica that has not joined yet, when one was restored and one wiped @slow', async () => {
    await begin(five);
    await killAndRestore('a');
    nodes.cluster.disk('b').erase();
    await start(['a', 'b']);
    await start(['c'], false);
    await assertWaitsForLast();
  });

  it('wait for a running second replica when one of three nodes was restored @slow', async () => {
    await restoreOneOfTwo();
    await assertWaitsForLast();
  });

  it('keep waiting while that replica restarts to define them @slow', async () => {
    await restoreOneOfTwo();
    await nodes.cluster.pass(13_000);
    assert.match(concerns(), /Let c define/);
    await nodes.stop('c');
    await assertWaitsForLast();
  });

  it('resume with a warning when that replica is declared lost @slow', async () => {
    await restoreOneOfTwo();
    await nodes.cluster.pass(13_000);
    await nodes.cluster.settle(nodes.cluster.node('a').registry.put('/placement/words/lost', 'c'));
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one three');
    assert.match(concerns(), /Node c is declared lost/);
  });

  it('resume with the first two of three nodes that stopped in turn @slow', async () => {
    await begin(three);
    await nodes.stop('a');
    await nodes.call('b', 'k', 'two');
    for (const name of ['b', 'c']) await nodes.stop(name);
    await start(['a', 'b']);
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
  });

  it('resume with two replicas of three nodes @slow', async () => {
    await begin(three);
    await killAndRestore('a');
    await start(['a', 'b']);
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
  });

  it('resume when the other replicas return with empty data directories @slow', async () => {
    await begin(five);
    await killAndRestore();
    for (const name of ['a', 'b']) nodes.cluster.disk(name).erase();
    await start(three);
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
  });

  it('resume when the third replica has nothing newer, although it does not join @slow', async () => {
    await begin(five);
    await killAndRestore();
    await start(['a', 'b']);
    await start(['c'], false);
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
  });

  it('resume with a warning when the third replica is declared lost @slow', async () => {
    await begin(five);
    await killAndRestore();
    nodes.cluster.disk('b').erase();
    await start(['a', 'b']);
    await nodes.cluster.settle(nodes.cluster.node('a').registry.put(lostNodePath('c'), '{}'));
    assert.equal(await nodes.call('a', 'k', 'three', patient), 'one two three');
    assert.match(concerns(), /Node c is declared lost/);
  });
});
