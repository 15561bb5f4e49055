import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { defineService, stream } from '../../src/cluster/rpc/contract.ts';
import { openConsole } from '../../src/console/open-console.ts';
import { bytesToBase64 } from '../../src/base/base64.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { readField } from '../../src/base/errors.ts';
import { textToBytes } from '../../src/base/text.ts';
import { LayoutDecoder } from '../../src/io/codec/layout-decoder.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { ReadingCapacity } from '../../src/state/streams/reading/reading-capacity.ts';
import { startSmallHeaps } from '../small-heaps.ts';
import { sentToText } from './sent-text.ts';

const feed = defineService('feed', { version: '1.0.0', methods: { all: stream() } });
/** It counts as 1.2 MB, so two fit into an eighth of the heap. */
const heavy = 'x'.repeat(600_000);
const readAll = {
  service: 'scalebus.stream-access',
  method: 'read',
  input: bytesToBase64(createMsgpackCodec().encode({ stream: 'kept', untilNow: true })),
  isStream: true,
};

/** A console on `a`, a stream with six heavy records, and a service on each node that gives them. */
async function start() {
  const { cluster, nodes } = await startSmallHeaps(24_000_000, ['a', 'b'], { data: 'data' });
  const kept = await cluster.settle(cluster.node('a').streams.define('kept', {}));
  for (let count = 0; count < 6; count += 1) await cluster.settle(kept.append(heavy));
  await cluster.pass(500);
  for (const node of nodes) {
    const opened = await cluster.settle(node.streams.open('kept'));
    node.rpc.register(feed, { all: () => opened.read({ untilNow: true }) });
  }
  await cluster.pass(500);
  const { app } = await openConsole(cluster.node('a'), { authenticate: () => ({ name: 'ann', mayChange: true }) });
  const ask = (path: string, body?: object, gone = new CancelSource()) => {
    const url = new URL(`http://localhost/api/${path}`);
    return app.respond({
      method: body === undefined ? 'GET' : 'POST',
      path: url.pathname,
      query: url.searchParams,
      headers: { host: 'localhost', 'content-type': 'application/json' },
      from: '127.0.0.1',
      isSecure: false,
      body: textToBytes(body === undefined ? '' : JSON.stringify(body)),
      gone,
    });
  };
  /** A client that takes no item until `isReading` is set. */
  const watch = async (path: string, body?: object) => {
    const client = { isReading: false, events: [] as string[], gone: new CancelSource() };
    const answer = await cluster.settle(ask(path, body, client.gone));
    if (!('run' in answer)) return { ...client, events: [sentToText(answer.body)] };
    const send = (sent: string | Uint8Array): boolean => {
      const text = sentToText(sent);
      const isItem = text.startsWith('event: item');
      if (isItem && !client.isReading) return false;
      client.events.push(isItem ? 'item' : text);
      return true;
    };
    void answer.run(send, client.gone);
    await cluster.pass(200);
    return client;
  };
  return { cluster, ask, watch, decode: mock.method(LayoutDecoder.prototype, 'decode') };
}

describe('large items for the readers of a login @slow', () => {
  afterEach(() => mock.restoreAll());

  for (const [path, body] of [
    ['relay', readAll],
    ['services/feed/all', {}],
  ] as const) {
    it(`are read one at a time, and only as far as they fit: ${path}`, async () => {
      const { cluster, watch, decode } = await start();
      const first = await watch(path, body);
      assert.equal(decode.mock.callCount(), 1);
      const [second, third] = [await watch(path, body), await watch(path, body)];
      assert.deepEqual([first.events, second.events], [[], []]);
      assert.match(third.events.join(), /overloaded/);
      second.gone.cancel();
      await cluster.pass(200);
      const fourth = await watch(path, body);
      [first.isReading, fourth.isReading] = [true, true];
      await cluster.pass(1000);
      for (const { events } of [first, fourth]) assert.match(events.join(), /^(?:item,){6}event: end/);
    });
  }

  it('count also when they come from another node', async () => {
    const { cluster, watch } = await start();
    const client = await watch('services/feed/all?node=b', {});
    await cluster.pass(1000);
    client.isReading = true;
    await cluster.pass(1000);
    assert.match(client.events.join(), /^(?:item,){3}event: failed\n.*overloaded/);
  });

  it('count on the node that sends them over a link, for each login', async () => {
    const { cluster } = await start();
    const client = cluster.node('a').rpc.client(feed, { retry: { attempts: 1 } });
    const outcomes: unknown[] = [];
    for (const user of ['ann', 'ann', 'ann', 'ben']) {
      const items = client.all(undefined, { node: 'b', credit: 1, headers: { 'scalebus-user': user } });
      const stall = (): Promise<never> => new Promise(() => void outcomes.push('item'));
      items.drain(1, stall).catch((error: unknown) => outcomes.push(readField(error, 'code')));
      await cluster.pass(500);
    }
    assert.deepEqual(outcomes, ['item', 'item', 'overloaded', 'item']);
  });

  it('are decoded one by one while many readers hold chunks of small records', async () => {
    const { cluster, decode } = await start();
    const small = await cluster.settle(cluster.node('a').streams.define('small', {}));
    const values = Array.from({ length: 30 }, (_, at) => `${at}`.repeat(500));
    await cluster.settle(Promise.all(values.map((value) => small.append(value))));
    const open = async () => {
      const before = decode.mock.callCount();
      const events = small.read({ untilNow: true })[Symbol.asyncIterator]();
      await cluster.settle(events.next());
      return { events, decoded: decode.mock.callCount() - before };
    };
    const [first, second, third] = [await open(), await open(), await open()];
    assert.deepEqual([first.decoded, second.decoded, third.decoded], [30, 30, 1]);
    for (const value of values.slice(1)) assert.equal((await cluster.settle(third.events.next())).value?.value, value);
    await first.events.return?.();
    assert.equal((await open()).decoded, 30);
  });

  it('of many readers of small records are decoded in several turns', async () => {
    const { cluster } = await start();
    const capacity = new ReadingCapacity(cluster.node('a').parts.clock, 2 ** 32);
    const turns = Array.from({ length: 4 }, () => capacity.waitForBudget(32_768));
    assert.deepEqual(
      turns.map((turn) => turn !== undefined),
      [false, false, true, true],
    );
    await cluster.settle(Promise.all(turns.filter((turn) => turn !== undefined)));
  });

  it('are decoded once for each page', async () => {
    const { cluster, ask, decode } = await start();
    const answers = await cluster.settle(Promise.all([1, 2, 3, 4, 5].map(() => ask('streams/kept/events'))));
    for (const answer of answers) {
      assert.match('body' in answer ? sentToText(answer.body).slice(-50) : '', /"hasMore":true/);
    }
    assert.equal(decode.mock.callCount(), 5);
  });
});
