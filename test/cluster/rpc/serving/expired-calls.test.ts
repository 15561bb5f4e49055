import assert from 'node:assert/strict';
import { EMPTY, lastValueFrom } from 'rxjs';
import { call, channel, ClusterError, defineService, oneWay, stream } from '../../../../src/index.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { BusyMachine } from '../../../node/overload/busy-machine.ts';

const bank = defineService('bank', {
  version: '1.0.0',
  methods: {
    block: call(),
    charge: call<string>(),
    note: oneWay<string>(),
    list: stream<string, number>(),
    count: channel<number, number>(),
  },
});

const codeOf = (error: unknown): unknown => (error instanceof ClusterError ? error.code : error);

async function start(callerName = 'caller') {
  const cluster = new SimCluster(1, ['server', 'caller']);
  const machine = new BusyMachine(cluster, 'server');
  await cluster.startAll();
  const ran: string[] = [];
  const record = (name: string): void => void ran.push(name.trim());
  cluster.node('server').rpc.register(bank, {
    block: () => machine.spend(1500),
    charge: record,
    note: record,
    list: (name) => [ran.push(name)],
    async *count(items) {
      record('channel');
      let count = 0;
      for await (const item of items) count += item;
      yield count;
    },
  });
  await cluster.pass(500);
  return { cluster, ran, client: cluster.node(callerName).rpc.client(bank) };
}

describe('calls behind a handler that blocks the event loop', () => {
  const short = { timeoutMs: 300 };

  for (const [when, pauseMs] of [
    ['during the block', 100],
    ['together with the blocking call', 0],
  ] as const) {
    it(`run only if their caller still waits, if they are sent ${when}`, async () => {
      const { cluster, ran, client } = await start();
      const blocking = client.block();
      if (pauseMs > 0) await cluster.pass(pauseMs);
      const expiring = [
        ...Array.from({ length: 40 }, () => client.charge('call', short)),
        lastValueFrom(client.list('stream', short).toObservable()),
        lastValueFrom(client.count([1], short).toObservable()),
      ].map((one) => one.catch(codeOf));
      await cluster.settle(Promise.all([blocking, client.note('one-way', short), client.charge('patient')]));
      assert.deepEqual(new Set(await cluster.settle(Promise.all(expiring))), new Set(['deadline-exceeded']));
      await cluster.pass(500);
      assert.deepEqual(ran.toSorted(), ['one-way', 'patient']);
    });
  }

  it('do not run if their backlog takes several reads', async () => {
    const { cluster, ran, client } = await start();
    const blocking = client.block();
    await cluster.pass(100);
    const expiring = Array.from({ length: 100 }, () => client.charge('call'.padEnd(7000), short).catch(codeOf));
    await cluster.settle(Promise.all([blocking, ...expiring]));
    await cluster.pass(500);
    assert.deepEqual(ran, []);
  });

  it('do not run if other traffic fills the first read of their backlog', async () => {
    const { cluster, ran, client } = await start();
    const blocking = client.block();
    await cluster.pass(100);
    const patient = Array.from({ length: 50 }, () => client.charge('patient'.padEnd(7000)));
    await cluster.pass(100);
    await cluster.settle(Promise.all([blocking, ...patient, client.charge('call', short).catch(codeOf)]));
    await cluster.pass(500);
    assert.deepEqual(new Set(ran), new Set(['patient']));
  });

  it('are not overtaken by a later one-way call while they are held', async () => {
    const { cluster, ran, client } = await start();
    const options = { timeoutMs: 20 };
    await cluster.settle(client.charge('first'));
    await cluster.pass(100);
    await cluster.settle(Promise.all([client.charge('held', options), client.note('one-way', options)]));
    await cluster.pass(100);
    assert.deepEqual(ran, ['first', 'held', 'one-way']);
  });

  it('do not take a later one-way call with them when their link ends', async () => {
    const { cluster, ran, client } = await start();
    void client.block().catch(codeOf);
    await cluster.pass(100);
    await cluster.settle(Promise.all([client.charge('call', short).catch(codeOf), client.note('one-way', short)]));
    await cluster.pass(100);
    cluster.kill('caller', 'reset');
    await cluster.pass(2000);
    assert.deepEqual(ran, ['one-way']);
  });

  it('do not run if they are local either', async () => {
    const { cluster, ran, client } = await start('server');
    const calls = [client.block(), client.charge('call', short).catch(codeOf), client.charge('patient')];
    assert.deepEqual(await cluster.settle(Promise.all(calls)), [undefined, 'deadline-exceeded', undefined]);
    assert.deepEqual(ran, ['patient']);
  });

  it('are not confused with calls on a link that was idle for longer than their timeout', async () => {
    const { cluster, ran, client } = await start();
    const options = { timeoutMs: 20 };
    await cluster.settle(client.charge('call', options));
    await cluster.pass(100);
    assert.equal(await cluster.settle(lastValueFrom(client.count(EMPTY, options).toObservable())), 0);
    await cluster.pass(100);
    assert.equal(await cluster.settle(lastValueFrom(client.count([1, 2], options).toObservable())), 3);
    assert.deepEqual(ran, ['call', 'channel', 'channel']);
  });
});
