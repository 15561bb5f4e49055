import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { LogStateStore } from '../../../src/io/storage/state/log-state-store.ts';
import { type PlacedNodes, startPlaced } from './placed-nodes.ts';

const options = { data: 'data' };

/** Each store has a little more than 100,000 bytes. */
async function start(names: readonly string[]): Promise<PlacedNodes> {
  const nodes = await startPlaced(names, { slots: 2 }, options);
  await nodes.fill(10, 10_000);
  return nodes;
}

function storeOf(nodes: PlacedNodes, name: string): LogStateStore {
  const state = hostOf(nodes.cluster.node(name)).storage?.state;
  assert.ok(state instanceof LogStateStore);
  return state;
}

const ownerOf = (nodes: PlacedNodes, key: string) => nodes.role(nodes.placesOf(key).owner);
const faultOf = (nodes: PlacedNodes, key: string) => ownerOf(nodes, key).findRoomFault?.(nodes.role('a').slotOf(key));
const concerns = (nodes: PlacedNodes, name: string) => healthOf(hostOf(nodes.cluster.node(name))).listRaisedWarnings();

function write(nodes: PlacedNodes, key: string, length?: number): Promise<unknown> {
  const value = length === undefined ? undefined : new Uint8Array(length);
  return nodes.cluster.settle(ownerOf(nodes, key).write(key, value), 3000);
}

describe('placement with a full state store', () => {
  for (const names of [['a'], ['a', 'b']]) {
    it(`deletes and shrinks records on ${names.join(' and ')}, also after a power failure`, async () => {
      const nodes = await start(names);
      for (const name of names) storeOf(nodes, name).bytesMax = 30_000;
      await write(nodes, 'k0');
      await write(nodes, 'k1', 5);
      nodes.cluster.failPower();
      for (const name of names) {
        await nodes.start(name, { ...options, joins: false });
        storeOf(nodes, name).bytesMax = 30_000;
        nodes.join(name);
      }
      await nodes.calm();
      const lengths = ['k0', 'k1', 'k2'].map((key) => ownerOf(nodes, key).read(key)?.length);
      assert.deepEqual(lengths, [undefined, 5, 10_000]);
      await write(nodes, 'k2');
      for (const name of names) assert.ok(storeOf(nodes, name).size.bytes < 75_000);
    });
  }

  for (const place of ['owner', 'copy'] as const) {
    it(`notifies the module and the operator while the ${place} is full, and stores what was accepted`, async () => {
      const nodes = await start(['a', 'b']);
      const name = nodes.placesOf('k0')[place];
      storeOf(nodes, name).bytesMax = 95_000;
      await write(nodes, 'k0', 11_000);
      await nodes.cluster.pass(1000);
      assert.match(String(faultOf(nodes, 'k0')), new RegExp(`disk-full.*state store of node ${name} is full`));
      assert.equal(concerns(nodes, name)[0]?.subject, 'state store');
      await write(nodes, 'k0');
      await nodes.cluster.pass(1000);
      assert.deepEqual([faultOf(nodes, 'k0'), concerns(nodes, name)], [undefined, []]);
    });
  }

  it('defers growth above twice the limit, until a later deletion outweighs it', async () => {
    const nodes = await start(['a']);
    const state = storeOf(nodes, 'a');
    const { bytes } = state.size;
    state.bytesMax = 30_000;
    await assert.rejects(write(nodes, 'new', 5000), { code: 'deadline-exceeded' });
    await nodes.cluster.pass(70_000);
    assert.equal(state.size.bytes, bytes);
    await write(nodes, 'k0');
    await nodes.cluster.pass(1000);
    assert.ok(state.size.bytes < bytes);
    assert.equal(concerns(nodes, 'a').length, 1);
  });

  it('hands its slots to a node with space when above twice the limit, and so becomes empty', async () => {
    const nodes = await start(['a', 'b']);
    const { owner, copy } = nodes.placesOf('k0');
    storeOf(nodes, copy).bytesMax = 30_000;
    await write(nodes, 'k0', 11_000);
    await nodes.cluster.until(() => storeOf(nodes, copy).size.bytes < 30_000);
    assert.equal(nodes.info(owner).records, 10);
  });
});
