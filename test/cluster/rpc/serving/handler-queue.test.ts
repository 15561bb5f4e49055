import assert from 'node:assert/strict';
import { mayHaveRun } from '../../../../src/base/errors.ts';
import { call, ClusterError, defineService } from '../../../../src/index.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { BusyMachine } from '../../../node/overload/busy-machine.ts';

const work = defineService('work', {
  version: '1.0.0',
  methods: { slow: call<number, number>(), quick: call<number, number>() },
});
const inputs = Array.from({ length: 400 }, (_, index) => index);

/** Sends four seconds of work at once, and lets a part of it run. */
async function sendBurst(options: { timeoutMs?: number; signal?: AbortSignal } = {}) {
  const cluster = new SimCluster(1, ['server', 'caller']);
  const machine = new BusyMachine(cluster, 'server');
  await cluster.startAll({ rpc: { retry: { attempts: 1 } } });
  const ran: number[] = [];
  const registration = cluster.node('server').rpc.register(work, {
    slow: (input) => {
      machine.spend(10);
      ran.push(input);
      return input;
    },
    quick: () => ran.length,
  });
  await cluster.pass(500);
  const client = cluster.node('caller').rpc.client(work);
  const outcomes = Promise.all(inputs.map((input) => client.slow(input, options).catch((error: unknown) => error)));
  await cluster.pass(300);
  return { cluster, client, registration, ran, outcomes };
}

describe('calls that arrive faster than their handler completes', () => {
  it('all get a response, and do not block another method', async () => {
    const { cluster, client, outcomes } = await sendBurst();
    assert.ok((await cluster.settle(client.quick(0))) < 50);
    assert.deepEqual(await cluster.settle(outcomes), inputs);
  });

  it('are refused without running when their deadline is near', async () => {
    const { cluster, ran, outcomes } = await sendBurst({ timeoutMs: 3000 });
    const errors = (await cluster.settle(outcomes)).filter((one) => one instanceof ClusterError);
    assert.ok(ran.length >= 250 && ran.length <= 300, `${ran.length} ran`);
    assert.ok(errors.every((error) => error.code === 'overloaded' && !mayHaveRun(error)));
    assert.equal(ran.length + errors.length, inputs.length);
  });

  it('do not run after their caller has cancelled them, and do not delay a stop', async () => {
    const abort = new AbortController();
    const { cluster, ran } = await sendBurst({ signal: abort.signal });
    abort.abort();
    await cluster.settle(cluster.stop('server'), 2000);
    assert.ok(ran.length < 50, `${ran.length} ran`);
  });

  it('are refused without running once their registration has stopped', async () => {
    const { cluster, registration, ran, outcomes } = await sendBurst();
    registration.stop();
    const count = ran.length;
    const errors = (await cluster.settle(outcomes)).filter((one) => one instanceof ClusterError);
    assert.deepEqual([ran.length, errors.length], [count, inputs.length - count]);
    assert.ok(errors.length > 0 && errors.every((error) => error.code === 'not-executed' && !mayHaveRun(error)));
  });

  it('get a response before their node stops', async () => {
    const { cluster, outcomes } = await sendBurst();
    await cluster.settle(cluster.stop('server'));
    assert.deepEqual(await cluster.settle(outcomes), inputs);
  });
});
