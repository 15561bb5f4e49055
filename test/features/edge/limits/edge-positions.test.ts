import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../../src/base/assert.ts';
import { PushQueue } from '../../../../src/base/collections/push-queue.ts';
import { readField } from '../../../../src/base/errors.ts';
import type { ChannelMessage } from '../../../../src/features/edge/edge-contract.ts';
import { HubPort } from '../../../../src/features/edge/hub-port.ts';
import { healthOf } from '../../../../src/host/node-health.ts';
import { EdgePair } from '../edge-pair.ts';

/** A hub with 500 kB for the positions of each edge, and the three calls by which its edge can name a position. */
async function start() {
  const opened = mock.method(HubPort.prototype, 'open');
  const pair = new EdgePair(1, { account: { follow: ['all'] } });
  pair.cluster.readHeap = () => ({ liveBytes: 0, limitBytes: 8e6 });
  await pair.start();
  await pair.define('edge', 'kept');
  await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'kept' }] });
  await pair.append('edge', 'kept', ['before']);
  await pair.cluster.pass(3000);
  const client = () => must(opened.mock.calls.at(-1), 'a connection').arguments[0];
  const calls = {
    position: (log: string) => client().position({ stream: 'all', log }),
    followed: (target: string) => client().followed({ stream: 'all', target, before: 1 }),
    send(log: string) {
      const messages = new PushQueue<ChannelMessage>();
      messages.push({ kind: 'open', stream: 'all', log });
      messages.push({ kind: 'part', from: 1, chunk: Uint8Array.of(1) });
      messages.end();
      return client().send(messages)[Symbol.asyncIterator]().next();
    },
  };
  return { pair, calls };
}

describe('an edge that makes up position names', () => {
  afterEach(() => mock.restoreAll());

  for (const method of ['position', 'send', 'followed'] as const) {
    it(`cannot add more through ${method}, and its known logs continue`, async () => {
      const { pair, calls } = await start();
      const name = async (index: number): Promise<unknown> => {
        const [result] = await pair.settle(Promise.allSettled([calls[method](`${index}`.padEnd(10_000, 'x'))]));
        return result.status === 'fulfilled' ? 'taken' : readField(result.reason, 'code');
      };
      for (let index = 0; index < 20; index += 1) await name(index);
      assert.deepEqual([await name(20), await name(0)], ['overloaded', 'taken']);
      const concerns = healthOf(pair.cluster.node('hub')).listRaisedWarnings();
      assert.ok(concerns.some(({ subject }) => subject === 'new logs of edge edge1'));
      await pair.append('edge', 'kept', ['after']);
      await pair.cluster.pass(3000);
      assert.deepEqual(await pair.values('hub', 'all'), ['before', 'after']);
    });
  }

  it('gains no more followers from a restart of the hub, and keeps the stored ones @slow', async () => {
    const { pair, calls } = await start();
    const name = (index: number): Promise<unknown> => pair.settle(calls.followed(`${index}`.padEnd(10_000, 'x')));
    for (let index = 0; index < 10; index += 1) await name(index);
    await pair.settle(pair.cluster.stop('hub'));
    pair.cluster.readHeap = () => ({ liveBytes: 0, limitBytes: 4e6 });
    await pair.startHub();
    await pair.cluster.pass(10_000);
    await assert.rejects(name(10), { code: 'overloaded' });
    await name(9);
    await pair.settle(calls.position('a new log'));
  });

  it('can send new logs after a restart of the hub, because a well-behaved edge also creates one on each start', async () => {
    const { pair, calls } = await start();
    const name = (index: number): Promise<unknown> => pair.settle(calls.send(`${index}`.padEnd(40_000, 'x')));
    for (const index of [0, 1, 2]) await name(index);
    await assert.rejects(name(3), { code: 'overloaded' });
    await pair.settle(pair.cluster.stop('hub'));
    await pair.startHub();
    await pair.cluster.pass(10_000);
    await name(3);
    assert.deepEqual(await pair.values('hub', 'all'), ['before']);
  });

  it('is rejected if a name is not a string', async () => {
    const { pair, calls } = await start();
    await assert.rejects(pair.settle(calls.position({} as string)), { code: 'protocol' });
  });
});
