import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { readFileSync } from 'node:fs';
import type { Observable } from 'rxjs';
import { must } from '../../../src/base/assert.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import type { SharedData } from '../../../src/features/shared/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const seed = Number(process.env['SHARED_SEED'] ?? 1);
let sim: SimCluster;

const on = (name: string): SharedData => sim.node(name).shared;
const run = <T>(promise: Promise<T>): Promise<T> => sim.settle(promise);
const all = (...calls: Promise<unknown>[]): Promise<unknown[]> => run(Promise.all(calls));
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

async function startNodes(names: string, options: NodeOptions = {}): Promise<void> {
  sim = new SimCluster(seed, names.split(''));
  await joinAll(options);
}

async function joinAll(options: NodeOptions): Promise<void> {
  for (const node of await sim.startAll(options)) await run(node.shared.join());
  await calm();
}

async function calm(): Promise<void> {
  const placements = await run(Promise.all(sim.running.map((name) => placementOf(sim.node(name)))));
  const isCalm = (): boolean => {
    const infos = placements.flatMap((placement) => placement.info());
    const isEven = infos.every(({ owned, moving, incomplete }) => owned > 0 && moving + incomplete === 0);
    return isEven && infos.reduce((sum, { owned }) => sum + owned, 0) === 64;
  };
  for (let round = 0; round < 120 && !isCalm(); round += 1) await sim.pass(1000);
  assert.ok(isCalm());
  await sim.pass(2000);
}

async function partition(...sides: string[][]): Promise<void> {
  sim.network.faults.partition(...sides);
  await sim.until(() => sides.every((side) => side.every((name) => sim.node(name).members().length === side.length)));
}

async function heal(): Promise<void> {
  sim.network.faults.heal();
  await calm();
}

function record<T>(source: Observable<T>): (T | 'complete')[] {
  const events: (T | 'complete')[] = [];
  source.subscribe({ next: (event) => void events.push(event), complete: () => void events.push('complete') });
  return events;
}

describe('shared data', () => {
  before(() => startNodes('abc'));

  it('keeps keys, values and names apart and unchanged', async () => {
    const entries = new Map<string, unknown>([
      ['__proto__', null],
      ['b/c', ''],
      ['\uFEFF温度\0', { list: ['007', 0] }],
    ]);
    await all(...Array.from(entries, ([key, value]) => on('a').map('a').set(key, value)));
    assert.deepEqual(await run(on('b').map('a').entries()), entries);
    const map = on('c').map('a');
    assert.deepEqual(await all(on('c').map('a/b').get('c'), on('c').set('a').size(), map.get('b/c')), [
      undefined,
      0,
      '',
    ]);
    const calls = [
      map.setIfAbsent('b/c', 1),
      map.delete('b/c'),
      map.delete('b/c'),
      map.setIfAbsent('b/c', 2),
      map.size(),
    ];
    assert.deepEqual(await all(...calls), [false, true, false, true, 3]);
  });

  it('gives each number of a counter and each new member to one caller', async () => {
    const numbers = await all(...sim.running.flatMap((name) => range(50).map(() => on(name).counter('n').add())));
    assert.deepEqual(new Set(numbers), new Set(range(151).slice(1)));
    const added = await all(...sim.running.map((name) => on(name).set('s').add('x')));
    assert.equal(added.filter(Boolean).length, 1);
  });

  it('reports entries, changes and expiry, also to a local replica', async () => {
    const map = on('a').map('ttl');
    await run(map.set('kept', 1, { ttlMs: 500 }));
    const events = record(on('b').map('ttl').changes$);
    const local = await run(on('c').map('ttl').local());
    await all(map.set('kept', 1), map.set('short', 2, { ttlMs: 500 }));
    await sim.until(() => local.get('short') === 2, 50);
    await sim.pass(500);
    assert.deepEqual([local.get('short'), await run(map.get('short'))], [undefined, undefined]);
    await sim.pass(1200);
    assert.deepEqual(events, [
      { type: 'set', key: 'kept', value: 1 },
      { type: 'set', key: 'short', value: 2 },
      { type: 'delete', key: 'short', value: 2 },
    ]);
    assert.ok(local.ageMs < 1100);
    local.close();
    await all(map.set('kept', 3));
    await sim.pass(100);
    assert.equal(local.get('kept'), 1);
  });

  it('resets the TTL on a write, and not on a read', async () => {
    const map = on('a').map('renewed');
    await all(map.set('written', 1, { ttl: '2s' }), map.set('read', 1, { ttl: '2s' }));
    await sim.pass(1500);
    await all(map.set('written', 1, { ttl: '2s' }), map.get('read'));
    await sim.pass(1000);
    assert.deepEqual(await all(map.get('written'), map.get('read')), [1, undefined]);
  });

  it('wakes waiting consumers immediately, and loses no item to a cancelled one', async () => {
    const queue = on('a').queue('q');
    const sinks = ['b', 'c'].map((name) => on(name).queue('q').take({ waitMs: 60_000 }));
    await sim.pass(12_300);
    await all(queue.push(1), queue.push(2));
    assert.deepEqual(new Set(await sim.settle(Promise.all(sinks), 50)), new Set([1, 2]));
    const abort = new AbortController();
    const cancelled = queue.take({ waitMs: 60_000, signal: abort.signal });
    await sim.pass(100);
    abort.abort();
    await assert.rejects(sim.settle(cancelled, 50), { code: 'cancelled' });
    assert.deepEqual(await all(queue.push(3), queue.take(), queue.take({ waitMs: 200 })), [undefined, 3, undefined]);
  });

  it('lists and clears more entries than fit into one call @slow', async () => {
    const set = on('a').set('large');
    const members = range(2100).map((index) => String(index).padEnd(500));
    await all(...members.map((member) => set.add(member)));
    assert.deepEqual(await run(on('b').set('large').values()), members);
    await run(set.clear());
    assert.equal(await run(set.size()), 0);
  });

  it('rejects what it cannot store', async () => {
    const map = on('a').map('m');
    assert.throws(() => on('a').map(''), { code: 'invalid-value' });
    await assert.rejects(map.get('\uD800'), { code: 'invalid-value' });
    await assert.rejects(map.set('k', /a/), { code: 'invalid-value' });
    await assert.rejects(map.set('k', 'x'.repeat(70_000)), { code: 'too-large' });
    await assert.rejects(map.set('k', 1, { ttlMs: 0 }), { code: 'invalid-options' });
    const counter = on('a').counter('high');
    await assert.rejects(counter.add(0.5), { code: 'invalid-options' });
    await assert.rejects(all(counter.add(Number.MAX_SAFE_INTEGER), counter.add()), { code: 'too-large' });
  });
});

describe('shared data when an owner leaves', () => {
  for (const how of ['reset', 'silent', 'stop'] as const) {
    it(`counts and delivers everything once and in order: ${how}`, async () => {
      await startNodes('abc');
      const placement = await run(placementOf(sim.node('a')));
      const nameOnC = (kind: string): string =>
        String(
          must(
            range(99).find((name) => placement.explain('$shared', `${kind} ${name}`).owner === 'c'),
            'a name',
          ),
        );
      const counter = on('a').counter(nameOnC('counter'));
      const queue = on('b').queue(nameOnC('queue'));
      const values = record(counter.value$);
      const calls: Promise<unknown>[] = [];
      const taken: Promise<unknown>[] = [];
      for (const index of range(60)) {
        calls.push(counter.add(), queue.push(index));
        if (index >= 10) taken.push(queue.take());
        await sim.pass(0.3);
        if (index !== 30) continue;
        if (how === 'stop') calls.push(sim.stop('c'));
        else sim.kill('c', how);
      }
      await sim.settle(Promise.all([...calls, ...taken]), how === 'stop' ? 900 : 10_000);
      assert.deepEqual(await all(...taken), range(50));
      assert.deepEqual(await all(counter.get(), queue.size()), [60, 10]);
      await sim.until(() => values.at(-1) === 60);
      await run(sim.stop('a'));
      assert.equal(values.at(-1), 'complete');
    });
  }

  it('survives a power failure of all nodes @slow', async () => {
    await startNodes('ab', { data: 'data' });
    await all(on('a').counter('n').add(7), on('b').set('a/b').add('x/y'), on('b').set('a/b').add('z', { ttlMs: 1500 }));
    sim.failPower();
    await joinAll({ data: 'data' });
    assert.deepEqual(await all(on('b').counter('n').add(), on('a').set('a/b').has('x/y'), on('a').set('a/b').size()), [
      8,
      true,
      1,
    ]);
  });

  it('reads records of format 1', async () => {
    sim = new SimCluster(seed, ['a']);
    await sim.startAll({ data: 'data' });
    const placement = await run(placementOf(sim.node('a')));
    const role = placement.join({ name: '$shared', slots: 64, handle: () => assert.fail('no call is made') });
    await calm();
    const records = JSON.parse(readFileSync(new URL('format-1.json', import.meta.url), 'utf8')) as [
      string,
      string,
      string,
    ][];
    for (const [id, key, hex] of records) {
      await run(role.writeSlot(role.slotOf(id), [{ key: `${id}/${key}`, value: Buffer.from(hex, 'hex') }]));
    }
    await run(sim.stop('a'));
    await joinAll({ data: 'data' });
    const a = on('a');
    assert.deepEqual(await all(a.map('a/b').get('k'), a.counter('n').get(), a.queue('q').take(), a.set('s').values()), [
      [7],
      5,
      1,
      ['x'],
    ]);
  });
});

describe('shared data after a partition', () => {
  it('adds counters, unites sets and queues, and keeps the newest value', async () => {
    await startNodes('ab');
    const [a, b] = [on('a'), on('b')];
    await all(a.counter('n').add(100), a.set('s').add('old'), a.queue('q').push(0), a.queue('q').push(1));
    const local = await run(a.map('m').local());
    const events = record(a.set('s').changes$);
    await partition(['a'], ['b']);
    await all(a.counter('n').add(10), a.set('s').add('a'), a.queue('q').push(2), a.map('m').set('x', 'early'));
    await all(
      b.counter('n').add(-1),
      b.set('s').add('b'),
      b.set('s').delete('old'),
      b.queue('q').take(),
      b.map('m').set('y', 'early'),
    );
    await sim.pass(100);
    await all(b.queue('q').push(3), b.map('m').set('x', 'late'), a.map('m').set('y', 'late'));
    assert.deepEqual(await all(a.counter('n').get(), b.counter('n').get()), [110, 99]);
    await heal();
    assert.deepEqual(await all(a.counter('n').get(), b.counter('n').get()), [109, 109]);
    assert.deepEqual((await run(b.set('s').values())).toSorted(), ['a', 'b']);
    assert.deepEqual(await all(...range(4).map(() => a.queue('q').take())), [1, 2, 3, undefined]);
    assert.deepEqual([local.get('x'), local.get('y')], ['late', 'late']);
    // The owner that stays may answer before it has the other side's records, so an entry can go and return.
    const typesOf = (entry: string): string =>
      events.flatMap((event) => (event !== 'complete' && event.value === entry ? event.type : [])).join();
    assert.deepEqual([typesOf('old'), typesOf('b')], ['add,delete', 'add']);
    assert.match(typesOf('a'), /^add(,delete,add)?$/);
  });

  it('keeps the value of a complete side, although a side that started empty wrote later', async () => {
    await startNodes('abc');
    const maps = sim.running.map((name) => on(name).map('m'));
    await run(on('a').map('m').set('x', 'whole'));
    await partition(['a'], ['b'], ['c']);
    const arePartial = await all(...maps.map((map) => map.isPartial()));
    const empty = maps.find((_map, index) => arePartial[index] === true);
    assert.ok(empty);
    await all(empty.set('x', 'partial'), empty.set('y', 'new'));
    await heal();
    assert.deepEqual(await all(empty.get('x'), empty.get('y')), ['whole', 'new']);
    const concerns = sim.running.flatMap((name) => healthOf(sim.node(name)).listRaisedWarnings());
    assert.equal(concerns.filter(({ kind }) => kind === 'lost').length, 1);
  });

  it('marks a side that started empty as partial, and loses nothing in a merge of three sides', async () => {
    await startNodes('abc');
    const counters = sim.running.map((name) => on(name).counter('n'));
    await all(...counters.map((counter) => counter.add(10)));
    await partition(['a'], ['b'], ['c']);
    const values = await all(...counters.map((counter) => counter.add()));
    assert.deepEqual(new Set(values), new Set([1, 31]));
    assert.deepEqual(
      await all(...counters.map((counter) => counter.isPartial())),
      values.map((value) => value === 1),
    );
    await heal();
    assert.deepEqual(await all(on('a').counter('n').get(), on('a').counter('n').isPartial()), [33, false]);
  });
});
