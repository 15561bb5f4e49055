import assert from 'node:assert/strict';
import { singleAttempt } from '../../src/cluster/rpc/machine/retry-policy.ts';
import { notExecuted } from '../../src/cluster/rpc/not-executed.ts';
import { ClusterError, type ErrorCode } from '../../src/base/errors.ts';
import { type Arrival, SimTarget } from '../testing/scenarios/bridges/sim-target.ts';
import type { NodeOptions } from '../../src/node/options/node-options.ts';
import { nodeSinksOf } from '../../src/state/sinks/api/node-sinks-of.ts';
import { SimCluster, withReplication } from '../../src/testing/sim-cluster.ts';
import { attachGuest } from './sim-guest.ts';

const names = ['a', 'b', 'c'];
const key = 'the key of the edge';
const bridge = { server: 'tcp://cloud', forwards: ['/in'] };

describe('a request that is refused three times', () => {
  let cluster: SimCluster;
  let options: NodeOptions;
  let arrivals: Arrival[];
  let refused: { readonly method: string; readonly code: ErrorCode } | undefined;
  /** The methods of all calls, and of all their attempts. A call that retries has several attempts. */
  let calls: string[];
  let attempts: string[];
  const count = (methods: string[], method = refused?.method): number => methods.filter((one) => one === method).length;

  beforeEach(async () => {
    cluster = new SimCluster(1, names);
    [refused, calls, attempts, arrivals] = [undefined, [], [], []];
    const rpc: NodeOptions['rpc'] = {
      clientInterceptors: [
        (call, next) => {
          calls.push(`${call.service}.${call.method}`);
          return next(call);
        },
      ],
      serverInterceptors: [
        (input, { service, method }, next) => {
          attempts.push(`${service}.${method}`);
          if (refused?.method !== `${service}.${method}` || count(attempts) > 3) return next(input);
          throw notExecuted(new ClusterError(refused.code, 'not now'));
        },
      ],
    };
    options = { ...withReplication(names), accounts: { edge: key }, rpc };
    await cluster.settle(new SimTarget(cluster, 'cloud', arrivals).listen());
    await cluster.startAll(options);
  });

  it('is retried by one layer if it changes a stream @slow', async () => {
    await cluster.settle(cluster.node('a').streams.define('s'));
    refuse('streams.update');
    await cluster.settle(cluster.node('b').streams.update('s', { topics: ['/in'] }));
    checkOneLayer();
  });

  for (const [copies, code] of [
    [2, 'unavailable'],
    [2, 'overloaded'],
    [1, 'unavailable'],
  ] as const) {
    it(`is retried by one layer and in order if it brings reports to ${copies} replicas that are ${code} @slow`, async () => {
      const stream = await cluster.settle(cluster.node('a').streams.define('s', { topics: ['/in'], copies }));
      refuse('streams.append', code);
      const kept: Promise<unknown>[] = [];
      const sent = Array.from({ length: 50 }, (_, index) => index);
      cluster.network.faults.setEverywhere({ delayMinMs: 20, delayMaxMs: 20 });
      for (const value of sent) {
        kept.push(keep('b', value));
        await cluster.pass(10);
      }
      await cluster.settle(Promise.all(kept));
      checkOneLayer();
      const values: unknown[] = [];
      const read = async (): Promise<void> => {
        for await (const { value } of stream.read({ untilNow: true })) values.push(value);
      };
      await cluster.settle(read());
      assert.deepEqual(values, sent);
    });
  }

  it('is retried by one layer if it fills the queue of a bridge @slow', async () => {
    for (const name of ['a', 'b']) await cluster.settle(cluster.node(name).bridges.start('up', bridge));
    await cluster.pass(2000);
    refuse('streams.append');
    await cluster.settle(Promise.all([keep('a', 1), keep('b', 2)]));
    checkOneLayer();
  });

  it('is retried by one layer if it empties a backlog @slow', async () => {
    await cluster.settle(cluster.node('a').bridges.start('up', bridge));
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(cluster.start('a', options));
    await cluster.settle(keep('b', 1));
    refuse('takers.takeBatch');
    await cluster.settle(cluster.node('c').bridges.start('up', bridge));
    await cluster.until(() => arrivals.length > 0);
    checkOneLayer();
  });

  for (const [method, code, copies] of [
    ['transferPosition', 'unavailable', 2],
    ['transfer', 'unavailable', 2],
    ['transfer', 'overloaded', 2],
    ['transfer', 'link-lost', 1],
  ] as const) {
    it(`is retried by the hub alone if it is the ${method} of an edge, after ${code} @slow`, async () => {
      refuse(`streams.${method}`, code);
      await startEdge(copies);
      await cluster.pass(3000);
      checkOneLayer();
      assert.deepEqual([count(attempts, 'scalebus.edge.position'), count(attempts, 'scalebus.edge.send')], [1, 1]);
    });
  }

  it('is not repeated during the pause of an edge @slow', async () => {
    refuse('edge.position');
    await startEdge();
    await cluster.until(() => count(attempts) > 0);
    await cluster.pass(200);
    assert.ok(count(attempts) <= 2, `${count(attempts)} attempts`);
  });

  it('is retried by a command that has its own retries, and otherwise by its node @slow', async () => {
    const guest = await cluster.settle(attachGuest(cluster, undefined, { addresses: ['a:7700'] }));
    const ask = (retries = {}) => guest.invoke('scalebus.node', 'host', undefined, { node: 'b', ...retries });
    for (const method of ['node.host', 'node.invoke']) {
      refuse(method);
      await cluster.settle(assert.rejects(ask(singleAttempt), { code: 'unavailable' }));
      assert.equal(count(attempts), 1);
      await cluster.settle(ask());
    }
  });

  function refuse(method: string, code: ErrorCode = 'unavailable'): void {
    [refused, calls, attempts] = [{ method: `scalebus.${method}`, code }, [], []];
  }

  function checkOneLayer(): void {
    assert.ok(count(attempts) > 3, `${count(attempts)} attempts`);
    assert.equal(count(attempts), count(calls));
  }

  async function keep(name: string, value: number): Promise<void> {
    const { kind } = await nodeSinksOf(cluster.node(name)).keep('/in', value);
    assert.equal(kind, 'kept');
  }

  /** Its node of the hub is not the leader of the stream that collects. */
  async function startEdge(copies: 1 | 2 = 2): Promise<void> {
    await cluster.settle(cluster.node('a').streams.define('all', { copies, sources: [{ edge: '*', stream: 's' }] }));
    const edge = { hub: ['b:7700'], key };
    const { streams } = await cluster.settle(cluster.start('edge', { data: '/data', label: 'edge', seeds: [], edge }));
    await cluster.settle(streams.define('s').then((stream) => stream.append(1)));
  }
});
