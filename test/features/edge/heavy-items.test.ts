import assert from 'node:assert/strict';
import { call, defineService, stream } from '../../../src/cluster/rpc/contract.ts';
import { readField } from '../../../src/base/errors.ts';
import { EdgePair } from './edge-pair.ts';

const feed = defineService('feed', {
  version: '1.0.0',
  methods: { all: stream<void, string>(), ask: call<string, number>() },
});
/** It counts as 400 kB, so two fit into an eighth of the heap. */
const heavy = 'x'.repeat(200_000);

async function start() {
  const pair = new EdgePair(1, { account: { call: ['feed'] } });
  pair.cluster.readHeap = () => ({ liveBytes: 0, limitBytes: 8_000_000 });
  await pair.startHub();
  pair.cluster.readHeap = undefined;
  await pair.startEdge();
  const running: (() => void)[] = [];
  const hub = pair.cluster.node('hub').rpc;
  hub.register(feed, {
    async *all() {
      yield heavy;
      await new Promise<void>((resolve) => void running.push(resolve));
    },
    ask: () => new Promise((resolve) => void running.push(() => resolve(1))),
  });
  await pair.cluster.pass(3000);
  const client = pair.cluster.node('edge').rpc.client(feed, { retry: { attempts: 1 } });
  return { pair, hub, client, running };
}

const toCode = (error: unknown): unknown => readField(error, 'code');

describe('the memory that the calls of an edge use at its hub', () => {
  it('includes the items of its streams, until these end or the edge disconnects', async () => {
    const { pair, client } = await start();
    const open = async (reader = client) => {
      const items = reader.all(undefined)[Symbol.asyncIterator]();
      return { items, outcome: await pair.settle(items.next().then(() => 'item', toCode)) };
    };
    const [first, second, third] = [await open(), await open(), await open()];
    assert.deepEqual([first.outcome, second.outcome, third.outcome], ['item', 'item', 'overloaded']);
    await first.items.return?.();
    await pair.cluster.pass(100);
    assert.equal((await open()).outcome, 'item');
    await pair.settle(pair.cluster.stop('edge'), 60_000);
    await pair.startEdge();
    await pair.cluster.pass(3000);
    const again = pair.cluster.node('edge').rpc.client(feed);
    assert.deepEqual([(await open(again)).outcome, (await open(again)).outcome], ['item', 'item']);
  });

  it('includes handlers that outlive their timeout, and is charged to that edge only, whatever its via header', async () => {
    const { pair, hub, client, running } = await start();
    const codes: unknown[] = [];
    for (const via of ['a', 'b', 'c', 'd']) {
      codes.push(await pair.settle(client.ask(heavy, { timeoutMs: 200, headers: { via } }).catch(toCode)));
      await pair.cluster.pass(100);
    }
    assert.deepEqual([codes.at(-1), running.length], ['overloaded', 3]);
    await pair.settle(hub.client(feed).ask(heavy, { timeoutMs: 200 }).catch(toCode));
    assert.equal(running.length, 4);
  });
});
