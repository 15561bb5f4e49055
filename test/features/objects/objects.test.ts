import assert from 'node:assert/strict';
import { ClusterError, defineObject, type KeyedObject } from '../../../src/index.ts';
import type { TypeInfo } from '../../../src/features/objects/object-info.ts';
import { counter, createGate, ObjectNodes, upTo } from './object-nodes.ts';

type Step = (object: KeyedObject<unknown[]>, input: unknown) => unknown;

/** Three nodes with objects whose state is a list, and whose methods `first` and `second` the test gives. */
async function startLists(first: Step, second: Step = ({ state }, input) => state.push(input)) {
  const state: unknown[] = [];
  const type = defineObject('list', {
    state,
    slots: 16,
    idleMs: 500,
    methodMsMax: 3000,
    methods: { first, second },
    reads: { all: (object) => object.state },
  });
  const nodes = await new ObjectNodes(type).start('abc');
  const { owner, other } = nodes.place('k');
  const count = async () => {
    const [info] = (await nodes.settle(
      nodes.cluster.node(other).rpc.invoke('scalebus.objects', 'types', undefined, { node: owner }),
    )) as TypeInfo[];
    return { records: info?.records, loaded: info?.loaded };
  };
  return { nodes, cluster: nodes.cluster, owner, count, list: nodes.get(other, 'k') };
}

describe('keyed objects', function () {
  this.timeout(120_000);

  it('have one instance per key, which even a node without the type can call', async () => {
    const nodes = await new ObjectNodes(counter).start('abc');
    const { objects } = await nodes.startCaller('d');
    for (const name of 'abcd') await nodes.settle(nodes.get(name, '订单/1').add(2));
    const value: number = await nodes.settle(objects.get<typeof counter>('counter', '订单/1').value());
    assert.equal(value, 8);
    const client = await Promise.resolve(nodes.get('a', 'other'));
    assert.equal(await nodes.settle(client.value()), 0);
    // @ts-expect-error -- The input must be a number.
    await assert.rejects(client.add(Symbol('x')), { code: 'invalid-value' });
  });

  it('report errors in definitions and calls', async () => {
    const nodes = await new ObjectNodes(counter).start('ab');
    const { objects } = nodes.cluster.node('a');
    const { definition } = counter;
    for (const wrong of [
      { state: undefined },
      { method: {} },
      { methods: { add: 1 } },
      { reads: definition.methods },
      { slots: 3 },
      { idleMs: 0 },
    ]) {
      await assert.rejects(objects.define('x', { ...definition, ...wrong } as typeof definition), {
        code: 'invalid-options',
      });
    }
    await assert.rejects(objects.define('a b', definition), { code: 'invalid-options' });
    await assert.rejects(objects.define(counter), { code: 'in-use' });
    assert.throws(() => objects.get(counter, 7 as never), { code: 'invalid-value' });
    await assert.rejects(objects.get(counter, '').value(), { code: 'invalid-value' });
    await assert.rejects(objects.get(counter, 'k').add(1, 2 as never), /one input/);
    await assert.rejects(objects.get(counter, 'k').add(1, { signal: AbortSignal.abort() }), { code: 'cancelled' });
    await assert.rejects(nodes.settle(objects.get<typeof counter>('x', 'k').value()), /objects\.define/);
    await assert.rejects(
      nodes.settle(Promise.resolve(objects.get('counter', 'k')['pay']?.())),
      /no method pay; it has add, value/,
    );
    assert.equal(await nodes.settle(objects.get(counter, 'k').value()), 0);
  });

  it('run one method at a time, and roll back only the method that throws', async () => {
    const { nodes, list } = await startLists(async (object, input) => {
      const before = object.state;
      before.push(input);
      await Promise.resolve();
      if (input === 3) throw new Error('no three');
      object.state = [...before];
    });
    const results = await nodes.settle(
      Promise.allSettled(upTo(6).map((n) => (n % 2 === 1 ? list.first(n) : list.second(n)))),
    );
    assert.match(String((results[2] as PromiseRejectedResult).reason), /\[remote\] no three/);
    assert.deepEqual(await nodes.settle(list.all()), [1, 2, 4, 5, 6]);
  });

  it('send the input as it was at the time of the call, even while the module loads', async () => {
    const { nodes, list } = await startLists(() => undefined);
    await nodes.startCaller('d');
    const input = { n: 0 };
    await nodes.settle(Promise.all(upTo(2).map((n) => nodes.get('d', 'k').second(Object.assign(input, { n })))));
    assert.deepEqual(await nodes.settle(list.all()), [{ n: 1 }, { n: 2 }]);
  });

  it('reject state that cannot be stored, and keep the previous state @slow', async () => {
    const { nodes, list } = await startLists(({ state }, input) =>
      state.push(input === 1 ? () => 1 : new Uint8Array(5_000_000)),
    );
    await assert.rejects(nodes.settle(list.first(1)), { code: 'invalid-value' });
    await assert.rejects(nodes.settle(list.first(2)), { code: 'too-large' });
    await assert.rejects(nodes.settle(list.second(new Uint8Array(70_000_000))), { code: 'too-large' });
    assert.deepEqual(await nodes.settle(list.all()), []);
  });

  it('do not rerun a method that throws the rejection of another call', async () => {
    let runs = 0;
    const { nodes, list } = await startLists(() => {
      runs += 1;
      throw new ClusterError('unavailable', 'no bank', { ran: false });
    });
    await assert.rejects(nodes.settle(list.first(0)), { code: 'unavailable', ran: true });
    assert.equal(runs, 1);
  });

  it('time out a method that hangs, ignore its late changes, and skip expired calls', async () => {
    const gate = createGate();
    const { nodes, list } = await startLists(async (object) => {
      await gate.opened;
      object.state.push('late');
      await object.save();
    });
    await nodes.settle(
      Promise.all([
        assert.rejects(list.first(0), /methodMax/),
        assert.rejects(list.second('expired', { timeoutMs: 100 }), { code: 'deadline-exceeded' }),
        list.second('next'),
      ]),
    );
    gate.open();
    await nodes.cluster.pass(2000);
    assert.deepEqual(await nodes.settle(list.all()), ['next']);
  });

  it('keep what a method saved before its owner died', async () => {
    const saved = createGate();
    const { nodes, cluster, list, owner } = await startLists(async (object) => {
      object.state.push('saved');
      await object.save();
      object.state.push('not saved');
      saved.open();
      await createGate().opened;
    });
    const lost = assert.rejects(list.first(0), { code: 'link-lost' });
    await nodes.settle(saved.opened);
    cluster.kill(owner, 'reset');
    await nodes.settle(lost);
    assert.deepEqual(await nodes.settle(list.all()), ['saved']);
  });

  it('are unloaded when idle, and store nothing for reads and deleted objects', async () => {
    const { nodes, cluster, list, count } = await startLists((object) => object.delete());
    await nodes.settle(list.all());
    assert.deepEqual(await count(), { records: 0, loaded: 1 });
    await nodes.settle(list.second(new Map([[1, new Date(5)]])));
    await cluster.pass(1100);
    assert.deepEqual(await count(), { records: 1, loaded: 0 });
    assert.deepEqual(await nodes.settle(list.all()), [new Map([[1, new Date(5)]])]);
    await nodes.settle(list.first(0));
    assert.deepEqual(await nodes.settle(list.all()), []);
    assert.equal((await count()).records, 0);
  });

  for (const kind of ['Timer', 'Reminder'] as const) {
    it(`repeat a ${kind.toLowerCase()} until it is cleared`, async () => {
      const { nodes, cluster, list } = await startLists((object, input) =>
        input === 'on'
          ? object[`set${kind}`]('second', { everyMs: 2000, input: 'x' })
          : object[`clear${kind}`]('second'),
      );
      await nodes.settle(list.first('on'));
      await cluster.pass(6100);
      await nodes.settle(list.first('off'));
      await cluster.pass(5000);
      assert.deepEqual(await nodes.settle(list.all()), ['x', 'x', 'x']);
    });
  }

  it('move reminders to the next owner, but not timers or the reminders of a failed method', async () => {
    const { nodes, cluster, list, owner } = await startLists((object, input) => {
      object.setTimer('second', { afterMs: 5000, input: 'timer' });
      object.setReminder('second', { afterMs: 5000, input, name: String(input) });
      if (input === 'undone') throw new Error('no');
    });
    await assert.rejects(nodes.settle(list.first('undone')));
    await nodes.settle(list.first('reminder'));
    cluster.kill(owner, 'reset');
    await cluster.pass(15_000);
    assert.deepEqual(await nodes.settle(list.all()), ['reminder']);
  });

  it('can expire through a reminder that each call postpones, and that deletes the state and other reminders', async () => {
    const { nodes, cluster, list, count } = await startLists(
      (object, input) => {
        object.state.push(input);
        object.setReminder('second', { after: '5s' });
        object.setReminder('first', { after: '8s', input: 'late' });
      },
      (object) => object.delete(),
    );
    for (const input of [1, 2]) {
      await nodes.settle(list.first(input));
      await cluster.pass(4000);
    }
    assert.deepEqual(await nodes.settle(list.all()), [1, 2]);
    await cluster.pass(6000);
    assert.equal((await count()).records, 0);
  });

  it('stay loaded for a timer, which is not retried after a failure', async () => {
    let calls = 0;
    const { nodes, cluster, list, count } = await startLists(
      (object) => object.setTimer('second', { after: '3s' }),
      () => assert.fail(`call ${(calls += 1)}`),
    );
    await nodes.settle(list.first(0));
    await cluster.pass(2500);
    assert.equal((await count()).loaded, 1);
    await cluster.pass(5000);
    assert.deepEqual([calls, (await count()).loaded], [1, 0]);
  });

  it('coalesce all missed times of a reminder into one call', async () => {
    const { nodes, cluster, list, owner } = await startLists((object) =>
      object.setReminder('second', { every: '20s', input: 'x' }),
    );
    await nodes.settle(list.first(0));
    cluster.network.machine(owner).loop.setWallClock(100_000);
    await cluster.pass(21_000);
    assert.deepEqual(await nodes.settle(list.all()), ['x']);
  });

  it('keep what a method saved before it threw, and run a reminder of 0s', async () => {
    const { nodes, cluster, list } = await startLists(async (object) => {
      object.state.push('saved');
      object.setReminder('second', { after: '0s', input: 'reminded' });
      await object.save();
      object.state.push('undone');
      throw new Error('no');
    });
    await assert.rejects(nodes.settle(list.first(0)), { code: 'remote' });
    await cluster.pass(1000);
    assert.deepEqual(await nodes.settle(list.all()), ['saved', 'reminded']);
  });

  it('time out a call after 10 seconds and a method after 30, even if it waits for its own object', async () => {
    let callSelf = async (): Promise<unknown> => undefined;
    const methods = { outer: () => callSelf(), inner: () => 1 };
    const nodes = await new ObjectNodes(defineObject('self', { state: 0, slots: 16, methods })).start('ab');
    const { simulator } = nodes.cluster;
    const object = nodes.get(nodes.place('k').other, 'k');
    callSelf = () => object.inner(undefined, { timeout: '1m' });
    const startMs = simulator.now();
    const seconds = (): number => Math.round((simulator.now() - startMs) / 1000);
    await assert.rejects(nodes.settle(object.outer()), { code: 'deadline-exceeded' });
    assert.equal(seconds(), 10);
    assert.deepEqual([await nodes.settle(object.inner(undefined, { timeout: '1m' })), seconds()], [1, 30]);
  });

  it('retry a failed reminder with backoff', async () => {
    const times: number[] = [];
    const lists = await startLists(
      (object) => object.setReminder('second', { afterMs: -5 }),
      ({ state }): void => {
        state.push(times.push(lists.cluster.simulator.now()));
        if (times.length < 4) throw new Error('not yet');
      },
    );
    await lists.nodes.settle(lists.list.first(0));
    await lists.cluster.pass(20_000);
    assert.deepEqual(
      times.map((at) => Math.round((at - (times[0] ?? 0)) / 1000)),
      [0, 1, 3, 7],
    );
    assert.deepEqual(await lists.nodes.settle(lists.list.all()), [4]);
  });
});
