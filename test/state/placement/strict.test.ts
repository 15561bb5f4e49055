import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Takeovers } from '../../../src/state/placement/machine/takeovers.ts';
import { claimToJson, jsonToClaim } from '../../../src/state/placement/claim-json.ts';
import { SlotCalls } from '../../../src/state/placement/slot-calls.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

const names = ['a', 'b', 'c'];

describe('strict keys', () => {
  let nodes: PlacedNodes;
  let registry: MemoryRegistry;
  let options: NodeOptions;

  beforeEach(async () => {
    nodes = new PlacedNodes(1, names, { strict: true });
    registry = new MemoryRegistry(nodes.cluster.simulator);
    options = { registry };
    for (const name of names) await nodes.start(name, options);
    await nodes.cluster.pass(6000);
    await nodes.call('a', 'k', 'one');
  });

  it('stop on the side of a partition without the registry, and continue on the other with a higher token', async () => {
    const { owner, copy } = nodes.placesOf('k');
    const slot = nodes.role(owner).slotOf('k');
    const token = nodes.role(owner).tokenOf(slot);
    nodes.cluster.network.faults.isolate(owner);
    registry.cutOff(owner);
    await assert.rejects(nodes.call(owner, 'k', 'lost', { timeoutMs: 500 }), { code: 'deadline-exceeded' });
    await nodes.cluster.until(() => nodes.role(copy).isServing(slot));
    assert.equal(nodes.role(owner).isServing(slot), false);
    assert.ok(nodes.role(copy).tokenOf(slot) > token);
    await assert.rejects(nodes.call(owner, 'k', '', { timeoutMs: 50_000 }), { code: 'unavailable' });
    nodes.cluster.network.faults.heal();
    registry.reconnect(owner);
    await nodes.cluster.until(() => nodes.role(owner).isServing(slot));
    assert.equal(await nodes.call(owner, 'k', 'two'), 'one two');
  });

  it('pause without the registry, and resume with the same owner and token, also if a replica has failed meanwhile', async () => {
    const { owner, copy, third } = nodes.placesOf('k');
    const role = nodes.role(owner);
    const slot = role.slotOf('k');
    const token = role.tokenOf(slot);
    for (const name of names) registry.cutOff(name);
    nodes.kill(copy);
    await nodes.cluster.pass(20_000);
    assert.equal(role.isServing(slot), false);
    for (const name of [third, owner]) {
      registry.reconnect(name);
      await nodes.cluster.pass(2000);
    }
    assert.equal(await nodes.call(third, 'k', 'two'), 'one two');
    await nodes.cluster.pass(10_000);
    assert.deepEqual([role.isServing(slot), role.tokenOf(slot)], [true, token]);
  });

  it('move away by the end of its session from an owner that alone has lost the registry', async () => {
    const { owner, copy } = nodes.placesOf('k');
    registry.cutOff(owner);
    await nodes.cluster.until(() => nodes.role(copy).isServing(nodes.role(copy).slotOf('k')), 11_000);
    assert.equal(await nodes.call(copy, 'k', 'two'), 'one two');
  });

  it('are released at the end of the session while a call runs', async () => {
    const { owner } = nodes.placesOf('k');
    const slot = nodes.role(owner).slotOf('k');
    const { owned } = nodes.info(owner);
    const isRunning = mock.method(SlotCalls.prototype, 'isRunning', (one: number) => one === slot);
    for (const name of names) registry.cutOff(name);
    await nodes.cluster.pass(9000);
    isRunning.mock.restore();
    assert.deepEqual([[...nodes.role(owner).owned()].includes(slot), nodes.info(owner).owned], [false, owned - 1]);
  });

  it('are released when the registry stays unavailable', async () => {
    for (const name of names) registry.cutOff(name);
    await nodes.cluster.pass(40_000);
    assert.deepEqual(
      names.map((name) => nodes.info(name).owned),
      [0, 0, 0],
    );
  });

  it('do not resend their requests to a node that has not read them yet', async () => {
    const slots = nodes.info('a').owned;
    const onAsk = mock.method(Takeovers.prototype, 'onAsk');
    nodes.cluster.network.faults.setEdge('b', 'c', { delayMinMs: 1000, delayMaxMs: 1000 });
    nodes.kill('a');
    await nodes.cluster.until(() => nodes.info('b').owned + nodes.info('c').owned === 64);
    onAsk.mock.restore();
    assert.ok(onAsk.mock.callCount() <= 2 * slots, `${onAsk.mock.callCount()} questions for ${slots} slots`);
  });

  it('stop when both replicas have lost their records, until the key of the slot is deleted @slow', async () => {
    const { owner, copy, third } = nodes.placesOf('k');
    for (const name of [owner, copy]) nodes.kill(name);
    for (const name of [owner, copy]) await nodes.start(name, options);
    await nodes.cluster.pass(20_000);
    await assert.rejects(nodes.call(owner, 'k', ''), { code: 'unavailable' });
    const path = `/placement/words/slots/${nodes.role(third).slotOf('k')}`;
    await nodes.cluster.settle(nodes.cluster.node(third).registry.delete(path));
    assert.equal(await nodes.call(third, 'k', 'new'), 'new');
  });

  it('are rejected with only one replica', async () => {
    const role = { name: 'words', slots: 64, handle: () => ({ answer: new Uint8Array(0) }) };
    await nodes.cluster.settle(nodes.role('a').leave());
    assert.throws(() => nodes.placement('a').join({ ...role, strict: true, copies: 1 }), /two replicas/);
  });
});

describe('strict keys with three voters', () => {
  it('survive the loss of any one node, and a power failure of all @slow', async () => {
    const nodes = new PlacedNodes(1, names, { strict: true, slots: 16 });
    const { cluster } = nodes;
    const options = { data: 'data', registry: { voters: names.map((name) => `${name}:7700`), sessionMs: 5000 } };
    const patient = { repeat: true, timeoutMs: 40_000 };
    for (const name of names) await nodes.start(name, options);
    await cluster.pass(8000);
    await nodes.calm();
    for (const name of names) {
      const [slot = 0] = nodes.role(name).owned();
      cluster.network.faults.isolate(name);
      await cluster.pass(6000);
      assert.equal(nodes.info(name).owned, 0);
      await nodes.call(name === 'a' ? 'b' : 'a', 'k', name, patient);
      cluster.network.faults.heal();
      await cluster.until(() => nodes.role(name).isServing(slot));
      await nodes.calm();
    }
    cluster.failPower();
    for (const name of names) await nodes.start(name, options);
    assert.equal(await nodes.call('a', 'k', '', patient), 'a b c');
  });
});

describe('the claim of a strict slot', () => {
  it('is read in version 1, and refused in any other form', () => {
    const text = '{"version":1,"token":7,"owner":"a","epoch":3,"session":"s","holders":["a","b"],"listedIn":6}';
    const claim = jsonToClaim(text);
    assert.ok(claim);
    assert.equal(claimToJson(claim), text);
    const wrong = ['', 'null', '[]', text.replace(':1', ':2'), text.replace('7', '-7'), text.replace('"b"', '1')];
    for (const one of wrong) assert.equal(jsonToClaim(one), undefined);
  });
});

describe('a strict role with many slots', () => {
  it('takes over the slots that calls wait for before the others, also for a caller without the role @slow', async () => {
    const slots = 2048;
    const nodes = new PlacedNodes(1, [...names, 'd'], { strict: true, slots });
    const { cluster } = nodes;
    const registry = new MemoryRegistry(cluster.simulator);
    for (const name of names) await nodes.start(name, { registry, joins: false });
    for (const name of names) nodes.join(name);
    await nodes.start('d', { joins: false });
    await cluster.pass(6000);
    await nodes.calm();
    // Without a call, these slots would come last.
    const keys = Array.from({ length: 400 }, (_, index) => `k${index}`).filter(
      (key) => nodes.role('a').slotOf(key) > 0.95 * slots,
    );
    assert.ok(keys.some((key) => nodes.role('a').owns(key)));
    nodes.kill('a');
    await cluster.pass(100);
    const callers = ['b', 'c', 'd'];
    await cluster.settle(Promise.all(keys.map((key, index) => nodes.send(callers[index % 3] ?? '', key, 'one'))), 1900);
    assert.ok(nodes.info('b').owned + nodes.info('c').owned < slots);
    await cluster.until(() => nodes.info('b').owned + nodes.info('c').owned === slots, 3000);
  });
});
