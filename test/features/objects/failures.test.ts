import assert from 'node:assert/strict';
import { after } from '../../../src/base/clock.ts';
import { defineObject } from '../../../src/index.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { counter, createGate, ObjectNodes, upTo } from './object-nodes.ts';

const seeds = upTo(Number(process.env['OBJECT_SEEDS'] ?? 1));
const keys = upTo(16).map((n) => `k${n}`);
const startCounters = (seed = 1) => new ObjectNodes(counter, seed).start('abc');

/** Adds 1 to each key again and again, without waiting for answers. The returned function ends it, and checks that call N got N. */
function startLoad(nodes: Awaited<ReturnType<typeof startCounters>>, repeat: boolean): () => Promise<void> {
  const { simulator, network } = nodes.cluster;
  const calls: Promise<unknown>[] = [];
  const wrong: string[] = [];
  let round = 0;
  let cancel = (): void => undefined;
  const send = (): void => {
    const expected = (round += 1);
    for (const key of keys.slice(0, 6)) {
      const answer = nodes.get('d', key).add(1, { repeat, timeoutMs: 30_000 }).catch(String);
      calls.push(answer.then((got) => got === expected || wrong.push(`${key}: ${got}, not ${expected}`)));
    }
    cancel = simulator.setTimer(after(simulator.now(), 10), send);
  };
  // Several calls to each key are on their way at any time.
  for (const name of 'abc') {
    network.faults.setEdge('d', name, { delayMinMs: 5, delayMaxMs: 10 + simulator.random.below(40) });
  }
  send();
  return async () => {
    cancel();
    await nodes.settle(Promise.all(calls));
    assert.deepEqual(wrong.slice(0, 5), []);
  };
}

describe('keyed objects when nodes fail @slow', function () {
  this.timeout(900_000);

  for (const seed of seeds) {
    it(`fail no call and keep the call order in a rolling restart, seed ${seed}`, async () => {
      const nodes = await startCounters(seed);
      await nodes.startCaller('d');
      const check = startLoad(nodes, false);
      for (const name of 'abc') {
        await nodes.settle(nodes.cluster.stop(name));
        await nodes.start(name);
      }
      await check();
    });

    it(`apply retried calls once and in order through kills and pauses, seed ${seed}`, async () => {
      const nodes = await startCounters(seed);
      await nodes.startCaller('d');
      const check = startLoad(nodes, true);
      await nodes.cluster.pass(300);
      nodes.cluster.network.machine('b').loop.pause(2000 + (seed % 5) * 2000);
      await nodes.cluster.pass(12_000);
      await nodes.calm();
      nodes.cluster.kill(nodes.place('k1').owner, seed % 2 === 0 ? 'silent' : 'reset');
      await nodes.calm();
      await check();
    });
  }

  it('lose nothing and return no stale state for 100,000 keys while each node is killed @slow', async () => {
    const nodes = await new ObjectNodes(defineObject('counter', { ...counter.definition, slots: 256 })).start('abc');
    const seen = new Uint8Array(100_000);
    const visit = async (from: string, step: number, count: number): Promise<void> => {
      let next = 0;
      await Promise.all(
        upTo(1000).map(async () => {
          while (next < seen.length) {
            const index = (next += step) - step;
            const object = nodes.get(from, `k${index}`);
            const value = await (count === 0 ? object.value() : object.add(count, { repeat: step > 1 }));
            assert.equal(value, (seen[index] ?? 0) + count);
            seen[index] = value;
          }
        }),
      );
    };
    await nodes.settle(visit('a', 1, 1));
    for (const [victim, caller] of [
      ['a', 'b'],
      ['b', 'c'],
      ['c', 'a'],
    ] as const) {
      const before = seen[40_000];
      const load = visit(caller, 20, 1);
      await nodes.cluster.until(() => seen[40_000] !== before);
      nodes.cluster.kill(victim, 'reset');
      await nodes.settle(load);
      await nodes.start(victim);
    }
    await nodes.settle(visit('b', 1, 0));
  });

  it('apply 200 pending calls once when all their responses are lost', async () => {
    const nodes = await startCounters();
    await nodes.startCaller('d');
    const { owner, other } = nodes.place('k');
    await nodes.settle(nodes.get('d', 'k').value());
    nodes.cluster.network.faults.setEdge(owner, 'd', { delayMinMs: 60_000, delayMaxMs: 60_000 });
    const calls = Promise.all(upTo(200).map(() => nodes.get('d', 'k').add(1, { repeat: true, timeoutMs: 30_000 })));
    await nodes.cluster.pass(100);
    assert.equal(await nodes.settle(nodes.get(other, 'k').value()), 200);
    nodes.cluster.kill(owner, 'silent');
    assert.deepEqual(await nodes.settle(calls), upTo(200));
  });

  it('accept the longest key for a call that may be retried', async () => {
    const nodes = await startCounters();
    assert.equal(await nodes.settle(nodes.get('a', 'x'.repeat(4000)).add(1, { repeat: true })), 1);
    await assert.rejects(nodes.settle(nodes.get('a', 'x'.repeat(4096)).add(1, { repeat: true })), {
      code: 'invalid-value',
    });
  });

  it('route calls through another node when only the link to the owner is down', async () => {
    const nodes = await startCounters();
    await nodes.startCaller('d');
    await nodes.settle(nodes.get('d', 'k').value());
    const { owner } = nodes.place('k');
    nodes.cluster.network.faults.cut(owner, 'd');
    nodes.cluster.network.faults.cut('d', owner);
    await nodes.cluster.pass(40_000);
    assert.deepEqual(await nodes.settle(Promise.all(upTo(5).map(() => nodes.get('d', 'k').add(1)))), upTo(5));
    assert.equal(nodes.place('k').owner, owner);
  });

  it('are handed over even if a method calls another object in the same slot', async () => {
    const gate = createGate();
    let callAll = async (): Promise<unknown> => undefined;
    const methods = { outer: () => gate.opened.then(callAll), inner: () => 1 };
    const nodes = await new ObjectNodes(defineObject('nested', { state: 0, slots: 16, methods })).start('abc');
    const { owner, other } = nodes.place('k');
    callAll = async () => (await Promise.all(upTo(200).map((n) => nodes.get(owner, `k${n}`).inner()))).length;
    const answer = nodes.get(other, 'k').outer(undefined, { timeoutMs: 3000 });
    await nodes.cluster.pass(50);
    const stopped = nodes.cluster.stop(owner);
    await nodes.cluster.pass(400);
    gate.open();
    assert.equal(await nodes.settle(answer), 200);
    await nodes.settle(stopped);
  });

  it('keep state and reminders through a power failure of all nodes', async () => {
    const type = defineObject('saver', {
      state: 0,
      slots: 16,
      methods: {
        ...counter.definition.methods,
        plan: (object) => object.setReminder('add', { afterMs: 3000, input: 10 }),
      },
    });
    const nodes = await new ObjectNodes(type).start('abc', { data: 'data' });
    await nodes.settle(Promise.all(keys.flatMap((key) => [nodes.get('a', key).add(1), nodes.get('a', key).plan()])));
    nodes.cluster.failPower();
    await nodes.cluster.pass(5000);
    await nodes.start('abc', { data: 'data' });
    for (const key of keys) assert.equal(await nodes.settle(nodes.get('b', key).add(0)), 11);
  });

  it('that are not strict start empty and partial without their owner and replica, and recover their state when one returns', async () => {
    const type = defineObject('partial', {
      ...counter.definition,
      strict: false,
      reads: { both: ({ state, isPartial }) => [state, isPartial] },
    });
    const nodes = await new ObjectNodes(type).start('abc', { data: 'data' });
    await nodes.settle(nodes.get('a', 'k').add(7));
    const place = await nodes.settle(nodes.cluster.node('a').objects.explain(type, 'k'));
    const holders = ['a', 'b', 'c'].filter((name) => name === place.owner || name === place.copy);
    const left = ['a', 'b', 'c'].find((name) => !holders.includes(name)) ?? '';
    for (const name of holders) nodes.cluster.kill(name, 'reset');
    await nodes.calm();
    assert.deepEqual(await nodes.settle(nodes.get(left, 'k').both()), [0, true]);
    await nodes.start(holders[0] ?? '', { data: 'data' });
    await nodes.cluster.pass(3000);
    assert.equal((await nodes.settle(nodes.get(left, 'k').both()))[0], 7);
  });

  const merges = {
    given: (left: number, right: number) => left + right,
    missing: undefined,
    broken: () => assert.fail('broken'),
  };
  for (const [name, merge] of Object.entries(merges)) {
    it(`respond on both sides of a partition, and lose no state silently with a ${name} merge`, async () => {
      const nodes = await new ObjectNodes(
        defineObject('counter', { ...counter.definition, ...(merge && { merge }) }),
      ).start('abcd');
      const conflicts: unknown[] = [];
      for (const node of 'abcd') {
        nodes.cluster
          .node(node)
          .bus.subscribe('/objects/counter/conflict', ({ value, source }) => source === node && conflicts.push(value));
      }
      nodes.cluster.network.faults.partition(['a', 'b'], ['c', 'd']);
      await nodes.cluster.pass(45_000);
      assert.deepEqual(
        await nodes.settle(Promise.all([nodes.get('a', 'k').add(1), nodes.get('c', 'k').add(2)])),
        [1, 2],
      );
      nodes.cluster.network.faults.heal();
      await nodes.calm();
      await nodes.cluster.pass(3000);
      const kept = await nodes.settle(nodes.get('b', 'k').value());
      assert.equal(kept === 3, name === 'given');
      assert.deepEqual(conflicts, name === 'given' ? [] : [{ key: 'k', kept, dropped: 3 - kept }]);
    });
  }

  it('merge the changes of a node that left, ran alone, and rejoins, with strict: false', async () => {
    const options = { data: 'data', strict: false };
    const nodes = await new ObjectNodes(counter).start('abc', options);
    const { cluster } = nodes;
    await nodes.settle(cluster.stop('c'));
    const alone = await nodes.startCaller('c', { ...options, seeds: [], label: 'alone' });
    await nodes.settle(alone.objects.define(counter));
    await cluster.pass(45_000);
    assert.equal(alone.members().length, 1);
    const add = (from: string, key: string, count: number) => nodes.settle(nodes.get(from, key).add(count));
    for (const key of keys) {
      await add('c', `alone-${key}`, 1);
      await add('a', `others-${key}`, 2);
    }
    await nodes.settle(cluster.stop('c'));
    await nodes.start('c', options);
    await cluster.pass(15_000);
    const read = (side: string) =>
      nodes.settle(Promise.all(keys.map((key) => nodes.get('b', `${side}-${key}`).value())));
    assert.deepEqual([new Set(await read('alone')), new Set(await read('others'))], [new Set([1]), new Set([2])]);
  });

  it('stop on the side without the registry if they are strict, and continue with a higher fencing token', async () => {
    const type = defineObject('strict', {
      ...counter.definition,
      strict: true,
      reads: { token: ({ token }) => token },
    });
    const nodes = new ObjectNodes(type);
    const registry = new MemoryRegistry(nodes.cluster.simulator);
    await nodes.start('abc', { registry });
    const { owner, other } = nodes.place('k');
    await nodes.settle(nodes.get(other, 'k').add(1));
    const token = await nodes.settle(nodes.get(other, 'k').token());
    registry.cutOff(owner);
    nodes.cluster.network.faults.isolate(owner);
    await nodes.cluster.pass(50_000);
    await assert.rejects(nodes.settle(nodes.get(owner, 'k').add(5)), { code: 'unavailable' });
    assert.equal(await nodes.settle(nodes.get(other, 'k').add(1)), 2);
    assert.ok((await nodes.settle(nodes.get(other, 'k').token())) > token);
  });
});
