import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { HeapReading } from '../../../src/cluster/access/heap-guard.ts';
import { Usage } from '../../../src/cluster/access/usage.ts';
import { PushQueue } from '../../../src/base/collections/push-queue.ts';
import { readField } from '../../../src/base/errors.ts';
import type { EdgeMethods, ChannelMessage } from '../../../src/features/edge/edge-contract.ts';
import { EdgeCapacity } from '../../../src/features/edge/limits/edge-capacity.ts';
import { HubPort } from '../../../src/features/edge/hub-port.ts';
import { usageOf } from '../../../src/host/node-usage.ts';
import type { ServiceClient } from '../../../src/cluster/rpc/service-types.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { EdgePair } from './edge-pair.ts';

/** A hub that counts as if its heap had this size, and the client by which its edge calls it. */
async function start(limitBytes: number, hubNode: NodeOptions = {}) {
  const opened = mock.method(HubPort.prototype, 'open');
  const pair = new EdgePair(1, { hubNode, account: { publish: ['/device/**'] } });
  await pair.startHub();
  const listeners: ((reading: HeapReading) => void)[] = [];
  const collect = (share: number): void => listeners.at(-1)?.({ liveBytes: share * limitBytes, limitBytes });
  const small = new Usage({
    watchHeap: (listener) => {
      listeners.push(listener);
      return () => undefined;
    },
    clock: pair.cluster.simulator,
    readHeap: () => ({ liveBytes: limitBytes, limitBytes, isOld: true }),
  });
  const usage = usageOf(pair.cluster.node('hub'));
  for (const name of ['open', 'openRequest', 'isShortOfHeap'] as const) {
    Reflect.set(usage, name, small[name].bind(small));
  }
  await pair.startEdge();
  await pair.cluster.pass(3000);
  const client: ServiceClient<EdgeMethods> | undefined = opened.mock.calls[0]?.arguments[0];
  assert.ok(client !== undefined);
  return { pair, client, collect };
}

/** `open` for an answer that begins, or else the code of the error. */
function outcomeOf(items: AsyncIterable<unknown>): Promise<unknown> {
  return items[Symbol.asyncIterator]()
    .next()
    .then(
      () => 'open',
      (error: unknown) => readField(error, 'code'),
    );
}

describe('the share of a hub that one edge uses', () => {
  afterEach(() => mock.restoreAll());

  it('is at most half of the calls that the hub can serve', async () => {
    const { pair, client } = await start(1e9, { rpc: { servedMax: 40 } });
    const outcomes = await pair.settle(
      Promise.all(Array.from({ length: 40 }, () => outcomeOf(client.plan({ offered: [] })))),
    );
    const count = outcomes.filter((outcome) => outcome === 'open').length;
    assert.ok(count > 0 && count <= 20, `${count} calls`);
  });

  it('is freed when the heap stays full, and the edge reopens its live link later', async () => {
    const { pair, collect } = await start(1e9);
    const values: unknown[] = [];
    pair.cluster.node('hub').bus.subscribe('/device/**', ({ value }) => void values.push(value));
    const publish = async (value: string, waitMs: number): Promise<void> => {
      await pair.cluster.pass(waitMs);
      pair.cluster.node('edge').bus.publish('/device/p/d/x', value);
      await pair.cluster.pass(500);
    };
    await publish('before', 500);
    collect(0.96);
    await publish('closed', 2000);
    await publish('after', 40_000);
    assert.deepEqual(values, ['before', 'after']);
  });

  it('includes the inputs of its pending calls', async () => {
    const { pair, client } = await start(8e6);
    const offered = Array.from({ length: 2000 }, () => ({ stream: 's', log: 'l' }));
    const outcomes = await pair.settle(
      Promise.all(Array.from({ length: 6 }, () => outcomeOf(client.plan({ offered })))),
    );
    assert.deepEqual([outcomes[0], outcomes.at(-1)], ['open', 'overloaded']);
  });

  it('includes the items queued in a channel, but not those already consumed', async () => {
    const { pair, client } = await start(8e6);
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'kept' }] });
    const padding = Array.from({ length: 4000 }, () => ({}));
    const part = { kind: 'part', from: 1, chunk: Uint8Array.of(1), padding } as const;
    const messages = new PushQueue<ChannelMessage>();
    messages.push({ kind: 'open', stream: 'all', log: 'l' });
    const positions = client.send(messages)[Symbol.asyncIterator]();
    for (let count = 0; count < 6; count += 1) {
      messages.push(part);
      assert.equal((await pair.settle(positions.next())).value, 1);
    }
    mock.method(EdgeCapacity.prototype, 'enter', () => new Promise(() => undefined));
    for (let count = 0; count < 6; count += 1) messages.push(part);
    await assert.rejects(pair.settle(positions.next()), { code: 'overloaded' });
  });

  it('includes the devices that it reports', async () => {
    const { pair, client } = await start(400_000);
    const states = new PushQueue<object>();
    for (let id = 0; id < 150; id += 1) states.push({ device: `fan/f${id}`, state: 'online' });
    await pair.settle(outcomeOf(client.devices(states)));
    await pair.cluster.pass(10_000);
    const { devices } = pair.cluster.node('hub');
    const statuses = await pair.settle(
      Promise.all(['fan/f0', 'fan/f149'].map((name) => devices.get(name).catch(() => undefined))),
    );
    assert.deepEqual(
      statuses.map((status) => readField(status, 'state') === 'online'),
      [true, false],
    );
  });
});
