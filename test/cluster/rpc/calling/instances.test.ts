import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { call, defineService } from '../../../../src/cluster/rpc/contract.ts';
import type { InstanceEvent } from '../../../../src/cluster/rpc/api.ts';
import { ClusterError, mayHaveRun } from '../../../../src/base/errors.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

const read = call<string, string>();
const v20 = defineService('clock', { version: '2.0.0', methods: { read } });
const v21 = defineService('clock', { version: '2.1.0', methods: { read, newer: read } });
const v3 = defineService('clock', { version: '3.0.0', methods: { read } });

describe('reachable service instances', () => {
  let simulator: Simulator;
  let cluster: MemoryRpc;

  beforeEach(() => {
    simulator = new Simulator({ seed: 7 });
    cluster = new MemoryRpc(simulator, simulator.random);
  });

  afterEach(() => cluster.stop());

  it('are listed and called by node name as they come and go, and each call keeps its deadline', async () => {
    const [server, { rpc }] = [(await cluster.add('server')).rpc, await cluster.add('caller')];
    const client = rpc.client(v20);
    const ask = (timeoutMs = 500): Promise<string> => client.read('', { node: 'server', timeoutMs });
    for (const id of ['first', 'second']) {
      assert.deepEqual(rpc.instances(v20), []);
      const registration = server.register(v20, { read: () => sleep(simulator, 200).then(() => id) }, { id });
      await simulator.runAsync(100);
      assert.deepEqual(
        rpc.instances(v20).map((instance) => instance.id),
        [id],
      );
      const answers = [ask(), ask(50), ask()].map((answer) => answer.catch((error: ClusterError) => error.code));
      assert.deepEqual(await simulator.settle(Promise.all(answers), 1000), [id, 'deadline-exceeded', id]);
      await simulator.settle(Promise.resolve(registration.stop()), 1000);
      await simulator.runAsync(100);
    }
  });

  it('serve the methods that both sides know, if a method was added without a new version', async () => {
    const old = (await cluster.add('old')).rpc;
    const { rpc } = await cluster.add('caller');
    const told: string[] = [];
    rpc.listenIncompatible(({ why }) => told.push(why));
    old.register(v20, { read: (zone) => `old ${zone}` });
    await simulator.runAsync(100);
    const extended = defineService('clock', { version: '2.0.0', methods: v21.methods });
    const client = rpc.client(extended);
    await simulator.settle(rpc.whenAvailable(extended), 1000);
    assert.equal(await simulator.settle(client.read('UTC'), 1000), 'old UTC');
    const error = await failureOf(client.newer('UTC'));
    assert.equal(error.code, 'incompatible');
    assert.match(error.message, /old: method newer is not served by version 2\.0\.0/);
    assert.deepEqual(told, ['method newer is not served by version 2.0.0']);
    assert.equal(rpc.instances(extended).length, 1);
    const answers = await simulator.settle(rpc.callAll(extended, 'newer', 'UTC'), 1000);
    assert.deepEqual(answers, []);
    const upgraded = (await cluster.add('upgraded')).rpc;
    upgraded.register(v21, { read: (zone) => zone, newer: (zone) => `new ${zone}` });
    await simulator.runAsync(100);
    assert.equal(await simulator.settle(client.newer('UTC'), 1000), 'new UTC');
  });

  it('get no call of a method that they do not implement, not even from their own node', async () => {
    const { rpc } = await cluster.add('caller');
    for (const old of [rpc, (await cluster.add('old')).rpc]) old.register(v20, { read: () => 'old' });
    (await cluster.add('upgraded')).rpc.register(v21, { read: () => 'new', newer: () => 'new' });
    await simulator.runAsync(100);
    const client = rpc.client(v21);
    const calls = Array.from({ length: 20 }, () => client.newer('UTC'));
    assert.deepEqual(new Set(await simulator.settle(Promise.all(calls), 1000)), new Set(['new']));
  });

  it('are awaited until the timeout, which gives the same error message as a call', async () => {
    const { rpc } = await cluster.add('caller');
    const nobody = failureOf(rpc.whenAvailable(v3, { timeoutMs: 500 }));
    assert.equal((await nobody).code, 'deadline-exceeded');
    (await cluster.add('server')).rpc.register(v20, { read: (zone) => zone });
    await simulator.runAsync(100);
    const error = await failureOf(rpc.whenAvailable(v3, { timeoutMs: 500 }));
    assert.equal(error.code, 'incompatible');
    assert.match(error.message, /version 2\.0\.0 is served, 3\.0\.0 is expected/);
    assert.equal((await failureOf(rpc.client(v3).read('x'))).message, error.message);
  });

  it('are no longer awaited when the node stops, and the error says that nothing ran', async () => {
    const { rpc } = await cluster.add('caller');
    const events: InstanceEvent['kind'][] = [];
    let isComplete = false;
    rpc.instances$(v20).subscribe({ next: ({ kind }) => events.push(kind), complete: () => (isComplete = true) });
    const waiting = failureOf(rpc.whenAvailable(v20, { timeoutMs: 600_000 }));
    await rpc.stop();
    const error = await waiting;
    assert.equal(error.code, 'stopped');
    assert.equal(mayHaveRun(error), false);
    assert.equal(isComplete, true);
    const late = await failureOf(rpc.client(v20).read('x'));
    assert.deepEqual([late.code, mayHaveRun(late)], ['stopped', false]);
  });

  it('are mentioned in the error when none matches a call', async () => {
    const { rpc } = await cluster.add('caller');
    assert.match((await failureOf(rpc.client(v20).read('x', { node: 'nobody' }))).message, /no node serves clock/);
    for (const name of ['a', 'b']) {
      (await cluster.add(name)).rpc.register(v20, { read: (zone) => zone }, { tags: { zone: name } });
    }
    await simulator.runAsync(100);
    const client = rpc.client(v20);
    const messages: string[] = [];
    for (const options of [{ node: 'nobody' }, { instanceId: '7' }, { tags: { zone: 'c' } }]) {
      messages.push((await failureOf(client.read('x', options))).message);
    }
    assert.deepEqual(messages, [
      '[not-found] no instance of clock at node nobody; it is served at a, b',
      '[not-found] no instance of clock with id 7; it is served at a, b',
      '[not-found] no instance of clock with tag zone=c; it is served at a, b',
    ]);
    const none = await failureOf(client.read('x', { select: () => undefined }));
    assert.match(none.message, /select chose none of 2 instances of clock/);
  });

  it('are also selected by key under the other name of the strategy', async () => {
    const { rpc } = await cluster.add('caller');
    for (const name of ['a', 'b', 'c']) (await cluster.add(name)).rpc.register(v20, { read: () => name });
    await simulator.runAsync(100);
    const client = rpc.client(v20, { select: 'by-key' });
    const nodes = new Set<string>();
    for (let key = 0; key < 20; key += 1) {
      const node = await simulator.settle(client.read('x', { key: `${key}` }), 1000);
      const same = client.read('x', { key: `${key}`, select: 'rendezvous' });
      assert.equal(await simulator.settle(same, 1000), node);
      nodes.add(node);
    }
    assert.equal(nodes.size, 3);
  });

  it('are not retained for clients that a program has dropped @slow', async () => {
    setFlagsFromString('--expose-gc');
    const collect = runInNewContext('gc') as () => void;
    const { rpc } = await cluster.add('caller');
    rpc.register(v20, { read: (zone) => zone });
    const contracts: WeakRef<object>[] = [];
    for (let index = 0; index < 20; index += 1) {
      const contract = defineService('clock', { version: '2.0.0', methods: { read } });
      const client = rpc.client(contract, { timeoutMs: 1000 + index });
      assert.equal(await simulator.settle(client.read('x'), 1000), 'x');
      contracts.push(new WeakRef(contract.description));
    }
    await simulator.runAsync(5000);
    await new Promise((resolve) => {
      setImmediate(resolve);
    });
    collect();
    // The first one is kept, to compare new instances with it. The last one may still be on the stack.
    assert.ok(contracts.filter((contract) => contract.deref() !== undefined).length <= 2);
  });

  it('need one listener on a signal for any number of calls', async () => {
    const { rpc } = await cluster.add('caller');
    rpc.register(v20, { read: () => new Promise<string>(() => undefined) });
    const client = rpc.client(v20);
    const abort = new AbortController();
    const calls = Array.from({ length: 30 }, () => client.read('x', { signal: abort.signal }));
    const results = Promise.allSettled(calls);
    assert.equal(getEventListeners(abort.signal, 'abort').length, 1);
    abort.abort(new Error('closing'));
    const codes = (await results).map(
      (result) => result.status === 'rejected' && ClusterError.from(result.reason, 'internal').code,
    );
    assert.deepEqual(new Set(codes), new Set(['cancelled']));
    assert.equal(getEventListeners(abort.signal, 'abort').length, 0);
  });

  function failureOf(calling: Promise<unknown>): Promise<ClusterError> {
    const outcome = calling.then(
      () => assert.fail('it did not fail'),
      (error: unknown) => ClusterError.from(error, 'internal'),
    );
    return simulator.settle(outcome, 700_000);
  }
});
