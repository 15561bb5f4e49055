import assert from 'node:assert/strict';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { ClusterError, type RegistryCommit, TokenFence } from '../../../../src/index.ts';
import { RegistryClient } from '../../../../src/state/registry/client/registry-client.ts';
import { MemoryRegistry } from '../../../../src/testing/index.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { testClientOptions } from '../../../../src/testing/registry-test-client.ts';

describe('registry/client/registry-client', () => {
  let simulator: Simulator;
  let memory: MemoryRegistry;
  const settle = <T>(promise: Promise<T>): Promise<T> => simulator.settle(promise, 60_000);

  beforeEach(() => {
    simulator = new Simulator({ seed: 1 });
    memory = new MemoryRegistry(simulator);
  });

  it('rejects invalid paths, values and options', async () => {
    const client = memory.client('a');
    for (const path of ['', '/', 'a', '/a/', '/a//b', '/a/../b', '/a\n', '/\uD800']) {
      await assert.rejects(client.put(path, ''), { code: 'invalid-value' }, path);
    }
    await assert.rejects(client.put('/a', { a: 1 } as never), /JSON.stringify/);
    await assert.rejects(client.put('/a', 'ä'.repeat(600_000)), { code: 'too-large' });
    await assert.rejects(client.put('/a', '', { revision: 1 } as never), { code: 'invalid-options' });
    await assert.rejects(client.put('/a', '', { lock: 7 } as never), { code: 'invalid-options' });
    await assert.rejects(client.lock('job', { waitMs: -1 }), { code: 'invalid-options' });
    await assert.rejects(client.lock('job', { signal: new AbortController() } as never), { code: 'invalid-options' });
  });

  it('leaves no holder behind when a lock request arrives after it was abandoned', async () => {
    const options = testClientOptions('a', simulator, 10_000);
    const backend = memory.connect(options);
    const late: RegistryCommit[] = [];
    const commit: typeof backend.commit = (asked) =>
      late.push(asked) === 1 ? Promise.reject(new ClusterError('link-lost', 'on its way')) : backend.commit(asked);
    const client = new RegistryClient({ ...backend, commit }, options);
    await assert.rejects(settle(client.lock('job', { waitMs: 0 })), { code: 'link-lost' });
    await settle(backend.commit(late[0] ?? assert.fail()));
    assert.ok((await settle(client.lock('job', { waitMs: 0 }))).isHeld);
    await assert.rejects(settle(client.lock('job', { wait: '0.2s' })), /not granted within 200 ms/);
  });

  it('keeps a session whose opening has waited for an election, although its first renewal is slow', async () => {
    const options = testClientOptions('a', simulator, 10_000);
    const backend = memory.connect(options);
    const client = new RegistryClient(
      {
        ...backend,
        openSession: (sessionMs) => sleep(simulator, 4800).then(() => backend.openSession(sessionMs)),
        renewSession: (id) => sleep(simulator, 1500).then(() => backend.renewSession(id)),
      },
      { ...options, heartbeatMs: 2000 },
    );
    const states: string[] = [];
    client.state$.subscribe((state) => void states.push(state));
    await settle(sleep(simulator, 20_000));
    assert.deepEqual(states, ['connecting', 'connected']);
  });

  it('says why a lock was not granted, unless another holder was the reason', async () => {
    const options = testClientOptions('a', simulator, 10_000);
    const backend = memory.connect(options);
    let failures = Infinity;
    const commit: typeof backend.commit = (asked) =>
      (failures -= 1) >= 0 ? Promise.reject(new ClusterError('unavailable', 'no space')) : backend.commit(asked);
    const client = new RegistryClient({ ...backend, commit }, options);
    await assert.rejects(settle(client.lock('job', { waitMs: 2000 })), /within 2000 ms: no space$/);
    await settle(memory.client('b').lock('job'));
    failures = 1;
    await assert.rejects(settle(client.lock('job', { waitMs: 2000 })), /within 2000 ms$/);
  });

  it('finishes a release after a short outage, and keeps a waiter through a long one', async () => {
    const [a, b] = [memory.client('a'), memory.client('b')];
    const held = await settle(a.lock('job'));
    const waiting = b.lock('job');
    await simulator.runAsync(100);
    memory.cutOff('b');
    await simulator.runAsync(20_000);
    memory.cutOff('a');
    await settle(held.release());
    for (const name of ['a', 'b']) memory.reconnect(name);
    assert.ok((await simulator.settle(waiting, 1000)).token > held.token);
  });

  it('holds a lock without a time limit, and lists its holder and its waiters below its name', async () => {
    const [a, b] = [memory.client('a'), memory.client('b')];
    const count = async (): Promise<number> => (await settle(b.list('/locks/job'))).entries.length;
    assert.equal(await count(), 0);
    const held = await settle(a.lock('job'));
    const waiting = b.lock('job');
    await simulator.runAsync(600_000);
    assert.deepEqual([held.isHeld, await count()], [true, 2]);
    await settle(b.delete(held.condition.path));
    assert.ok((await settle(waiting)).token > held.token);
  });

  it('issues tokens that a fence accepts until it has seen a higher one', async () => {
    const [client, fence] = [memory.client('a'), new TokenFence()];
    const old = await settle(client.lock('job'));
    fence.check(old.token);
    await settle(old.release());
    const next = await settle(client.lock('job'));
    for (const { token } of [old, next, next]) fence.check(token);
    assert.throws(() => fence.check(old.token), { code: 'conflict' });
  });

  it('aborts locks, waits and calls when it closes', async () => {
    const client = memory.client('a');
    const held = await settle(client.lock('job'));
    const waiting = assert.rejects(client.lock('job'), { code: 'stopped' });
    await settle(Promise.all([client.close(), waiting]));
    assert.ok(held.lost.aborted);
    await assert.rejects(client.get('/a'), { code: 'stopped' });
  });
});
