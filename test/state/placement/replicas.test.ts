import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { metricsToText } from '../../../src/io/metrics/metrics-text.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { PlacementRole } from '../../../src/state/placement/api.ts';
import { findLostSlots } from '../../../src/state/placement/api/lost-slots.ts';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

const three = ['a', 'b', 'c'];
const five = [...three, 'd', 'e'];
const patient = { repeat: true, timeoutMs: 30_000 };
let nodes: PlacedNodes;
let registry: MemoryRegistry;
let options: NodeOptions;

async function begin(names: readonly string[], role: Partial<PlacementRole>, more: NodeOptions = {}): Promise<void> {
  nodes = new PlacedNodes(1, names, { slots: 4, ...role });
  registry = new MemoryRegistry(nodes.cluster.simulator);
  options = { data: 'data', registry: { backend: registry, sessionMs: 20_000 }, ...more };
  await start(...names);
  await nodes.cluster.pass(7000);
  await nodes.calm();
  await nodes.call('a', 'k', 'one');
}

async function start(...names: readonly string[]): Promise<void> {
  for (const name of names) await nodes.start(name, options);
}

/** The owner of `k` first, then the other nodes in their rank. */
function ranked(): readonly [string, string, string, ...string[]] {
  const [first = '', second = '', third = '', ...rest] = nodes.placement('a').explain('words', 'k').ranked;
  return [first, second, third, ...rest];
}

async function copiesOfWrite(owner: string): Promise<number> {
  return (await nodes.cluster.settle(nodes.role(owner).write('k', textToBytes('one')))).copies;
}

async function measure(from: string): Promise<number> {
  const { simulator } = nodes.cluster;
  const startedAt = simulator.now();
  await nodes.call(from, 'k', 'two', patient);
  return simulator.now() - startedAt;
}

function modes(): readonly boolean[] {
  return Array.from(nodes.roles.values(), ({ isStrict }) => isStrict);
}

describe('strict keys in a uniformly slow cluster', () => {
  const metrics = new ProcessMetrics();

  async function writeFor(durationMs: number): Promise<void> {
    const calls: Promise<string>[] = [];
    for (let atMs = 0; atMs < durationMs; atMs += 100) {
      calls.push(nodes.send('a', `k${atMs}`, 'word', patient));
      await nodes.cluster.pass(100);
    }
    await nodes.cluster.settle(Promise.all(calls));
  }

  function countSilent(): number {
    return Number(/event="copy-silent".* (\d+)$/m.exec(metricsToText(metrics.snapshot()))?.[1] ?? 0);
  }

  it('keep their replicas, and afterwards replace an unresponsive one quickly again', async () => {
    await begin(five, { strict: true, slots: 32 }, { copies: 3, metrics });
    for (const delayMs of [200, 400, 550]) {
      nodes.cluster.network.faults.setEverywhere({ delayMinMs: delayMs, delayMaxMs: delayMs });
      await writeFor(3000);
    }
    assert.equal(countSilent(), 0);

    nodes.cluster.network.faults.setEverywhere({ delayMinMs: 1, delayMaxMs: 1 });
    await nodes.cluster.pass(25_000);
    const [owner, copy] = ranked();
    nodes.kill(copy, 'silent');
    assert.ok((await measure(owner)) < 2000);
    assert.ok(countSilent() > 0);
  });
});

describe('strict keys with a slow disk among their replicas', () => {
  async function slowDown(name: string): Promise<void> {
    nodes.cluster.disk(name).faults.delayMaxMs = 400;
    for (let count = 0; count < 40; count += 1) {
      await nodes.call('a', 'k', 'more', patient);
      await nodes.cluster.pass(100);
    }
  }

  for (const [rank, role] of ['owner', 'copy'].entries()) {
    it(`do not wait for their ${role}, and have three replicas again when it recovers`, async () => {
      await begin(three, { strict: true }, { copies: 3 });
      const slow = ranked()[rank] ?? '';
      await slowDown(slow);
      assert.ok((await measure('a')) < 30);
      assert.equal(await copiesOfWrite(ranked().find((name) => name !== slow) ?? ''), 2);
      nodes.cluster.disk(slow).faults.delayMaxMs = 2;
      await nodes.cluster.pass(30_000);
      await nodes.calm();
      assert.equal(await copiesOfWrite(ranked()[0]), 3);
    });

    it(`keep each change, and continue with the slow disk, if their ${role} loses its disk`, async () => {
      await begin(three, { strict: true }, { copies: 3 });
      const [, , slow] = ranked();
      const lost = ranked()[rank] ?? '';
      await slowDown(slow);
      await nodes.call('a', 'k', 'last');
      nodes.kill(lost);
      nodes.cluster.disk(lost).erase();
      assert.match(await nodes.call(slow, 'k', 'next', patient), /last next$/);
    });
  }

  it('get another third replica among five nodes', async () => {
    await begin(five, { strict: true }, { copies: 3 });
    const [owner, slow] = ranked();
    await slowDown(slow);
    assert.ok((await measure('a')) < 30);
    assert.equal(await copiesOfWrite(owner), 3);
  });
});

for (const strict of [false, true]) {
  describe(`${strict ? 'strict' : 'default'} keys with three replicas @slow`, () => {
    it('are confirmed by three nodes, then by two, and never by one', async () => {
      await begin(three, { strict }, { copies: 3 });
      const [owner, second, third] = ranked();
      assert.equal(await copiesOfWrite(owner), 3);
      nodes.kill(third);
      assert.equal(await copiesOfWrite(owner), 2);
      nodes.kill(second);
      await assert.rejects(nodes.call(owner, 'k', 'alone', { timeoutMs: 15_000 }));
      const concerns = healthOf(nodes.cluster.node(owner)).listRaisedWarnings();
      assert.ok(concerns.some(({ kind, subject }) => kind === 'stopped' && subject === 'keys of words'));
    });

    it('survive the loss of two of five disks @slow', async () => {
      await begin(five, { strict, copies: 3 });
      const [owner, second, third] = ranked();
      await nodes.call(owner, 'k', 'two');
      for (const name of [owner, second]) nodes.kill(name);
      assert.equal(await nodes.call(third, 'k', 'three', patient), 'one two three');
    });

    it('respond while a new replica catches up', async () => {
      await begin(three, { strict, copies: 3, slots: 1 }, { transferBytesPerSecond: 10_000 });
      await nodes.fill(10, 60_000);
      const [owner, , third] = ranked();
      nodes.kill(third);
      nodes.cluster.disk(third).erase();
      await start(third);
      await nodes.cluster.pass(2000);
      assert.ok((await measure(owner)) < 200);
      assert.equal(nodes.info(owner).incomplete, 1);
    });

    for (const victim of [0, 1]) {
      for (const [fault, limitMs] of Object.entries({ stop: 1000, kill: 3000, cut: 10_000 })) {
        it(`respond within ${limitMs} ms after a ${fault} of ${victim === 0 ? 'the owner' : 'a copy'}`, async () => {
          await begin(three, { strict, copies: 3 });
          const { [victim]: name = '', 2: caller } = ranked();
          const stopped = fault === 'stop' ? nodes.cluster.stop(name) : undefined;
          if (fault === 'kill') nodes.kill(name);
          if (fault === 'cut') nodes.cluster.network.faults.isolate(name);
          if (fault === 'cut') registry.cutOff(name);
          await nodes.cluster.pass(1);
          const waitedMs = await measure(caller);
          assert.ok(waitedMs <= limitMs, `${waitedMs} ms`);
          if (stopped !== undefined) await nodes.cluster.settle(stopped);
        });
      }
    }
  });
}

for (const strict of [false, true]) {
  describe(`${strict ? 'strict' : 'default'} keys on hosts with several nodes @slow`, () => {
    /** A simulated machine has one node, so the nodes are told that the first letter of a name is its host. */
    async function beginOnHosts(names: readonly string[]): Promise<void> {
      nodes = new PlacedNodes(1, names, { slots: 4, strict });
      registry = new MemoryRegistry(nodes.cluster.simulator);
      for (const name of names) {
        await nodes.start(name, { data: 'data', copies: 3, registry: { backend: registry }, joins: false });
      }
      await nodes.cluster.pass(2000);
      for (const name of names) {
        const { membership } = hostOf(nodes.cluster.node(name)).clusterParts;
        const find = membership.findMember.bind(membership);
        membership.findMember = (other) => {
          const member = find(other);
          return member && { ...member, address: `${other.charAt(0)}:7700` };
        };
        nodes.join(name);
      }
      await nodes.cluster.pass(7000);
      await nodes.calm();
    }

    it('have three replicas if there is only one host', async () => {
      await beginOnHosts(['a', 'a2', 'a3']);
      assert.equal(await copiesOfWrite(ranked()[0]), 3);
    });

    it('are not confirmed by one host while there is another one', async () => {
      await beginOnHosts(['a', 'a2', 'a3', 'b']);
      const key = ['k', 'l', 'm', 'n', 'o'].find((one) => !nodes.role('b').owns(one)) ?? '';
      let isConfirmed = false;
      nodes.cluster.network.machine('b').loop.stall(3500, 'timer');
      await nodes.cluster.pass(10);
      const call = nodes.send('a', key, 'one', patient).then(() => (isConfirmed = true));
      await nodes.cluster.pass(3000);
      assert.equal(isConfirmed, false);
      await nodes.cluster.settle(call);
    });
  });
}

describe('strict keys with a registry whose responses are lost', () => {
  it('keep their owner, because a retried claim detects that it was already applied', async () => {
    await begin(three, { strict: true, copies: 3, slots: 1 });
    const [owner, , third] = ranked();
    const token = nodes.role(owner).tokenOf(0);
    const keys = nodes.cluster.node(owner).registry;
    const commit = keys.commit.bind(keys);
    keys.commit = async (...given) => {
      keys.commit = commit;
      await commit(...given);
      throw new ClusterError('deadline-exceeded', 'the answer is lost');
    };
    nodes.kill(third);
    assert.equal(await nodes.call(owner, 'k', 'two', patient), 'one two');
    assert.equal(nodes.role(owner).tokenOf(0), token);
  });
});

describe('a strict owner that is cut off but keeps its session', () => {
  it('stops before the next owner begins', async () => {
    await begin(three, { strict: true }, { copies: 3 });
    const [owner, second] = ranked();
    const slot = nodes.role(owner).slotOf('k');
    nodes.cluster.network.faults.isolate(owner);
    await nodes.cluster.until(() => nodes.role(second).isServing(slot), 40_000);
    assert.equal(nodes.role(owner).isServing(slot), false);
    assert.equal(await nodes.call(second, 'k', 'two'), 'one two');
  });
});

describe('a change of `strict` @slow', () => {
  it('takes effect when the last node has it, in both directions, and keeps the records @slow', async () => {
    await begin(three, {});
    const words = ['one'];
    for (const strict of [true, false, true]) {
      nodes.definition = { slots: 4, strict, copies: strict ? 3 : 2 };
      for (const name of three) {
        await nodes.stop(name);
        await nodes.cluster.pass(1000);
        assert.deepEqual(modes(), [!strict, !strict]);
        await start(name);
        words.push(name);
        assert.equal(await nodes.call(name, 'k', name), words.join(' '));
      }
      await nodes.cluster.pass(6000);
      await nodes.calm();
      assert.deepEqual(modes(), [strict, strict, strict]);
    }
  });

  it('does not let a restarted node serve alone while the others are strict', async () => {
    await begin(three, { strict: true, copies: 3 });
    nodes.kill('a');
    nodes.cluster.network.faults.isolate('a');
    nodes.definition = { slots: 4 };
    await start('a');
    await assert.rejects(nodes.call('a', 'k', 'alone', { timeoutMs: 20_000 }));
    nodes.cluster.network.faults.heal();
    assert.equal(await nodes.call('a', 'k', 'two', patient), 'one two');
    assert.deepEqual(modes(), [true, true, true]);
  });

  it('keeps the strict side after a long partition, and reports the changes of the other side @slow', async () => {
    await begin(three, {});
    const [lone, second, third] = ranked();
    nodes.definition = { slots: 4, strict: true };
    for (const name of [second, third]) {
      await nodes.stop(name);
      await start(name);
      await nodes.cluster.pass(7000);
    }
    nodes.cluster.network.faults.isolate(lone);
    registry.cutOff(lone);
    await nodes.cluster.pass(60_000);
    assert.deepEqual(modes(), [false, false, false]);
    await nodes.call(lone, 'k', 'lone', patient);
    await nodes.call(second, 'k', 'two', patient);
    await nodes.cluster.until(() => nodes.role(second).isStrict && nodes.role(third).isStrict, 300_000);
    await nodes.call(second, 'k', 'three', patient);
    await nodes.call(lone, 'k', 'late', patient);
    nodes.cluster.network.faults.heal();
    registry.reconnect(lone);
    await nodes.cluster.until(() => nodes.role(lone).isStrict);
    await nodes.cluster.pass(7000);
    await nodes.calm();
    assert.equal(await nodes.call(lone, 'k', 'four', patient), 'one two three four');
    const concerns = healthOf(nodes.cluster.node(lone)).listRaisedWarnings();
    assert.ok(concerns.some(({ kind, subject }) => kind === 'lost' && subject === 'keys of words'));
  });

  it('resets no key to empty after a restart of all nodes', async () => {
    await begin(three, {});
    for (let index = 0; index < 20; index += 1) await nodes.call('a', `other ${index}`, 'one');
    const [owner, second, third] = ranked();
    for (const name of three) nodes.kill(name);
    nodes.definition = { slots: 4, strict: true };
    await start(third);
    await assert.rejects(nodes.call(third, 'k', '', { timeoutMs: 15_000 }), { code: 'unavailable' });
    await start(owner, second);
    assert.equal(await nodes.call(third, 'k', 'two', patient), 'one two');
  });
});

describe('strict keys whose replicas are declared lost', () => {
  it('are reported beforehand, and restart empty afterwards @slow', async () => {
    await begin(['a', 'b', 'c', 'd'], { strict: true, slots: 1 });
    const [owner, second, third] = ranked();
    const { cluster } = nodes;
    const { registry: keys } = cluster.node(third);
    for (const name of [owner, second]) nodes.kill(name);
    assert.deepEqual(await cluster.settle(findLostSlots(keys, new Set([owner]))), []);
    const givenUp = await cluster.settle(findLostSlots(keys, new Set([owner, second])));
    assert.deepEqual(givenUp, [{ role: 'words', slots: [0] }]);
    await cluster.settle(keys.put(lostNodePath(owner), '{}'));
    await cluster.pass(2000);
    await assert.rejects(nodes.call(third, 'k', '', { timeoutMs: 25_000 }), { code: 'unavailable' });
    await cluster.settle(keys.put(lostNodePath(second), '{}'));
    assert.equal(await nodes.call(third, 'k', 'new', patient), 'new');
  });
});

describe('default keys after a partition', () => {
  for (const place of [0, 1]) {
    it(`have the state of the majority if ${place === 0 ? 'the owner' : 'the copy'} was cut off`, async () => {
      await begin(three, {});
      await nodes.cluster.pass(4000);
      const { [place]: lone = '', 2: other } = ranked();
      nodes.cluster.network.faults.isolate(lone);
      await nodes.call(other, 'k', 'many', patient);
      await nodes.cluster.until(() => nodes.role(lone).owns('k') && nodes.cluster.node(lone).members().length === 1);
      await nodes.call(lone, 'k', 'lone', patient);
      await nodes.cluster.pass(3000);
      nodes.cluster.network.faults.heal();
      await nodes.cluster.pass(15_000);
      assert.equal(await nodes.call(lone, 'k', ''), 'one many');
    });
  }

  it('prefer a state that restarted empty over that of a new node that started alone @slow', async () => {
    await begin(five, {});
    const [owner, second, third] = ranked();
    for (const name of [owner, second]) nodes.kill(name);
    await nodes.call(third, 'k', 'second life', patient);
    nodes.cluster.disk(owner).erase();
    nodes.cluster.network.faults.isolate(owner);
    await start(owner);
    await nodes.call(owner, 'k', 'fresh', patient);
    await nodes.cluster.pass(4000);
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(15_000);
    assert.equal(await nodes.call(owner, 'k', ''), 'second life');
  });
});
