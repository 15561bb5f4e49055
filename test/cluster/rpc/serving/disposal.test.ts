import assert from 'node:assert/strict';
import { NEVER } from 'rxjs';
import { call, defineService, oneWay, stream } from '../../../../src/cluster/rpc/contract.ts';
import type { NodeRpc } from '../../../../src/cluster/rpc/node-rpc.ts';
import type { ServiceRegistration } from '../../../../src/cluster/rpc/rpc-manager.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { MemoryRpc } from '../../../testing/scenarios/rpc/memory-rpc.ts';

const till = defineService('till', {
  version: '1.0.0',
  methods: { pay: call<void, string>(), note: oneWay(), watch: stream() },
});

describe('the end of a registration', () => {
  let simulator: Simulator;
  let cluster: MemoryRpc;
  let caller: NodeRpc;
  let server: NodeRpc;
  let gate: PromiseWithResolvers<string>;
  let registration: ServiceRegistration;
  let isDisposed: boolean;
  const handlers = { pay: () => gate.promise, note: () => gate.promise, watch: () => NEVER };
  const settle = <T>(work: Promise<T>): Promise<T> => simulator.settle(work, 60_000);

  async function dispose(): Promise<void> {
    await registration[Symbol.asyncDispose]();
    isDisposed = true;
  }

  beforeEach(async () => {
    simulator = new Simulator({ seed: 1 });
    cluster = new MemoryRpc(simulator, simulator.random);
    [caller, server] = [(await cluster.add('caller')).rpc, (await cluster.add('server')).rpc];
    [gate, isDisposed] = [Promise.withResolvers(), false];
    registration = server.register(till, handlers);
    await simulator.runAsync(100);
  });
  afterEach(() => cluster.stop());

  for (const [work, begin, outcome] of [
    ['a remote call', () => caller.client(till).pay(), 'paid'],
    ['a local call', () => server.client(till).pay(), 'paid'],
    ['a one-way call', () => caller.client(till).note(), undefined],
    [
      'a handler whose caller has given up',
      () => caller.client(till).pay(undefined, { timeout: '1s' }),
      'deadline-exceeded',
    ],
  ] as const) {
    it(`waits for ${work} that has just been sent, and takes no further one`, async () => {
      const result = begin().catch(({ code }) => code);
      const disposal = dispose();
      await simulator.runAsync(3000);
      assert.equal(isDisposed, false);
      await assert.rejects(settle(caller.client(till).pay()), { code: 'no-responders' });
      gate.resolve('paid');
      await simulator.settle(disposal, 100);
      assert.equal(await settle(result), outcome);
    });
  }

  it('waits for a call until its deadline, beyond the default timeout', async () => {
    const result = caller.client(till).pay(undefined, { timeout: Temporal.Duration.from({ seconds: 30 }) });
    void dispose();
    await simulator.runAsync(20_000);
    assert.equal(isDisposed, false);
    gate.resolve('paid');
    assert.equal(await settle(result), 'paid');
  });

  it('ends a stream that never would', async () => {
    const reading = assert.rejects(Array.fromAsync(caller.client(till).watch()), { code: 'link-lost' });
    await simulator.runAsync(100);
    await settle(Promise.all([dispose(), reading]));
  });

  it('leaves a later registration with the same id alone', async () => {
    registration.stop();
    server.register(till, handlers);
    await settle(dispose());
    assert.equal(server.instances(till).length, 1);
  });

  it('follows its signal, which also ends a wait for instances', async () => {
    const abort = new AbortController();
    const { signal } = abort;
    server.register(till, handlers, { id: 'second', signal });
    const waiting = caller.whenAvailable(till, { instancesMin: 3, signal });
    abort.abort();
    await assert.rejects(waiting, { code: 'cancelled' });
    server.register(till, handlers, { id: 'third', signal });
    assert.deepEqual(
      server.instances(till).map(({ id }) => id),
      ['default'],
    );
  });
});
