import assert from 'node:assert/strict';
import { emptyBytes, sameBytes } from '../../../src/base/bytes.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { streamErrorCodes } from '../../../src/cluster/link/api.ts';
import {
  type LinksFixture,
  LinkPair,
  patternedBytes,
  RecordingSink,
  createRequest,
  formatPayload,
} from './link-pair.ts';
import { describeCases, type TestRunner, useFixture } from '../../../src/testing/conformance/suite.ts';

/**
 * Tests that every implementation of `Links` must pass. A link is the one connection between two nodes, and multiplexes
 * RSocket streams. Credit is the number of items that a side may still send.
 *
 * A `RecordingSink` records the callbacks of a stream as strings, an item as `next <metadata>|<data>`. `pair.rest()`
 * lets a short time pass, long enough for an unwanted event to happen.
 */
export function checkLinks(runner: TestRunner, name: string, make: () => Promise<LinksFixture>): void {
  describeCases(runner, `${name} as links`, cases, async (check, title) =>
    useFixture(await make(), async (fixture) => {
      if (fixture.cannot?.[title] === undefined) await check(new LinkPair(fixture));
    }),
  );
}

type Case = (pair: LinkPair) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'tells both sides that the link is up, and who is there': async (pair) => {
    const { left, right } = await pair.links();
    assert.equal(left.peer.name, pair.fixture.right.self.name);
    assert.equal(left.peer.epoch, pair.fixture.right.self.epoch);
    assert.equal(right.peer.name, pair.fixture.left.self.name);
    assert.equal(left.peer.role, 'peer');
    assert.ok(left.up && right.up);
    assert.deepEqual(pair.fixture.left.links(), [left]);
  },

  'answers a request once, with metadata and data': async (pair) => {
    const { left } = await pair.links();
    const seen: string[] = [];
    pair.serve('rpc', (incoming) => {
      seen.push(
        `${incoming.interaction} ${incoming.metadataForm} ${formatPayload(incoming.payload)} ${incoming.stream.credit}`,
      );
      incoming.stream.nextAndComplete(textToBytes('answer'), textToBytes('pong'));
      return new RecordingSink();
    });
    const recorder = new RecordingSink();
    pair.open(left, { interaction: 'response', metadata: textToBytes('who'), data: textToBytes('ping') }, recorder);
    await pair.until(() => recorder.isOver);
    assert.deepEqual(recorder.events, ['next answer|pong', 'complete']);
    assert.deepEqual(seen, ['response scalebus who|ping 1']);
  },

  'answers from both sides at once': async (pair) => {
    const { left, right } = await pair.links();
    for (const side of ['left', 'right'] as const) {
      pair.fixture[side].serve('rpc', (incoming) => {
        incoming.stream.nextAndComplete(emptyBytes, incoming.payload.data().slice());
        return new RecordingSink();
      });
    }
    const recorders = [left, right].flatMap((link) =>
      [1, 2, 3].map((count) => pair.sendRequest(link, textToBytes(`${link.id} ${count}`))),
    );
    await pair.until(() => recorders.every((recorder) => recorder.isOver));
    for (const recorder of recorders) assert.equal(recorder.events[1], 'complete');
  },

  'carries empty payloads and answers without an item': async (pair) => {
    const { left } = await pair.links();
    pair.serve('rpc', (incoming) => {
      if (incoming.interaction === 'response') incoming.stream.nextAndComplete(emptyBytes, emptyBytes);
      else incoming.stream.complete();
      return new RecordingSink();
    });
    const response = pair.sendRequest(left, emptyBytes);
    const none = new RecordingSink();
    pair.open(left, { interaction: 'stream', credit: 5 }, none);
    await pair.until(() => response.isOver && none.isOver);
    assert.deepEqual(response.events, ['next |', 'complete']);
    assert.deepEqual(none.events, ['complete']);
  },

  'delivers fire-and-forget in order': async (pair) => {
    const { left } = await pair.links();
    const seen: string[] = [];
    pair.serve('rpc', (incoming) => {
      seen.push(formatPayload(incoming.payload));
      return new RecordingSink();
    });
    for (let count = 0; count < 100; count += 1) {
      pair.open(left, { interaction: 'fire-and-forget', data: textToBytes(`${count}`) }, new RecordingSink());
    }
    await pair.until(() => seen.length === 100);
    assert.equal(seen[99], '|99');
  },

  'sends no more of a stream than was asked for': async (pair) => {
    const { left } = await pair.links();
    let count = 0;
    pair.serve('rpc', (incoming) =>
      pair.produce(incoming, () => (count < 10 ? textToBytes(`${(count += 1)}`) : undefined)),
    );
    const recorder = new RecordingSink();
    const stream = pair.open(left, { interaction: 'stream', credit: 3 }, recorder);
    await pair.until(() => recorder.itemCount === 3);
    await pair.rest();
    assert.equal(recorder.itemCount, 3);
    assert.equal(count, 3);
    stream.request(4);
    await pair.until(() => recorder.itemCount === 7);
    await pair.rest();
    assert.equal(recorder.itemCount, 7);
    stream.request(100);
    await pair.until(() => recorder.isOver);
    assert.deepEqual(recorder.events.slice(-2), ['next |10', 'complete']);
  },

  'runs a channel both ways, each with its own credit': async (pair) => {
    const { left } = await pair.links();
    const responder = new RecordingSink();
    const opened = pair.acceptStreams('rpc', responder);
    const requester = new RecordingSink();
    const stream = pair.open(left, { interaction: 'channel', credit: 2, data: textToBytes('first') }, requester);
    assert.equal(stream.credit, 0);
    await pair.until(() => opened.stream !== undefined);
    const other = opened.stream ?? stream;
    assert.equal(opened.requestPayload, '|first');
    other.request(2);
    await pair.until(() => requester.events.includes('credit'));
    assert.equal(stream.credit, 2);
    stream.next(emptyBytes, textToBytes('a'));
    stream.nextAndComplete(emptyBytes, textToBytes('b'));
    await pair.until(() => responder.events.includes('complete'));
    other.next(emptyBytes, textToBytes('x'));
    await pair.until(() => requester.itemCount === 1);
    other.complete();
    await pair.until(() => requester.isOver);
    assert.deepEqual(responder.events, ['next |a', 'next |b', 'complete']);
    assert.deepEqual(requester.events, ['credit', 'next |x', 'complete']);
  },

  'carries a failure with its code and data': async (pair) => {
    const { left } = await pair.links();
    pair.serve('rpc', (incoming) => {
      incoming.stream.fail(0x301, textToBytes('no'));
      return new RecordingSink();
    });
    for (const interaction of ['response', 'stream', 'channel'] as const) {
      const recorder = new RecordingSink();
      pair.open(left, { interaction }, recorder);
      await pair.until(() => recorder.isOver);
      assert.deepEqual(recorder.events, ['fail 0x301 no']);
    }
  },

  'refuses what nobody takes as not executed': async (pair) => {
    const { left } = await pair.links();
    const recorder = pair.sendRequest(left, textToBytes('?'));
    await pair.until(() => recorder.isOver);
    assert.equal(recorder.fault?.kind === 'remote' ? recorder.fault.code : 0, streamErrorCodes.rejected);
  },

  'takes a cancel to the other side and hears nothing after it': async (pair) => {
    const { left } = await pair.links();
    const responder = new RecordingSink();
    const opened = pair.acceptStreams('rpc', responder);
    const requester = new RecordingSink();
    const stream = pair.open(left, { interaction: 'stream', credit: 10 }, requester);
    await pair.until(() => opened.stream !== undefined);
    stream.cancel();
    opened.stream?.next(emptyBytes, textToBytes('late'));
    await pair.until(() => responder.events.includes('cancel'));
    opened.stream?.next(emptyBytes, textToBytes('later'));
    await pair.rest();
    assert.deepEqual(requester.events, []);
    assert.deepEqual(responder.events, ['cancel']);
  },

  'lets a responder end the requester of a channel and go on itself': async (pair) => {
    const { left } = await pair.links();
    const opened = pair.acceptStreams('rpc', new RecordingSink());
    const requester = new RecordingSink();
    const stream = pair.open(left, { interaction: 'channel', credit: 10 }, requester);
    await pair.until(() => opened.stream !== undefined);
    opened.stream?.cancel();
    await pair.until(() => requester.events.includes('cancel'));
    assert.equal(stream.credit, 0);
    opened.stream?.nextAndComplete(emptyBytes, textToBytes('still'));
    await pair.until(() => requester.isOver);
    assert.deepEqual(requester.events, ['cancel', 'next |still', 'complete']);
  },

  'carries 15 MiB both ways': async (pair) => {
    const { left } = await pair.links();
    pair.echo('rpc');
    const long = patternedBytes(15 * 1024 * 1024);
    const recorder = pair.sendRequest(left, long);
    await pair.until(() => recorder.isOver);
    assert.equal(recorder.events.at(-1), 'complete');
    assert.ok(sameBytes(recorder.lastData, long));
  },

  'carries more than a frame can hold': async (pair) => {
    const { left } = await pair.links();
    pair.serve('rpc', (incoming) => {
      incoming.stream.nextAndComplete(emptyBytes, patternedBytes(17 * 1024 * 1024));
      return new RecordingSink();
    });
    const recorder = pair.sendRequest(left, textToBytes('more than 16 MiB, please'));
    await pair.until(() => recorder.isOver);
    assert.equal(recorder.lastData.length, 17 * 1024 * 1024);
  },

  'lets a short call pass a long one': async (pair) => {
    const { left } = await pair.links();
    const order: number[] = [];
    pair.serve('rpc', (incoming) => {
      order.push(incoming.payload.dataLength);
      incoming.stream.nextAndComplete(emptyBytes, emptyBytes);
      return new RecordingSink();
    });
    const long = pair.sendRequest(left, patternedBytes(15 * 1024 * 1024));
    const short = pair.sendRequest(left, patternedBytes(100));
    await pair.until(() => short.isOver && long.isOver);
    assert.deepEqual(order, [100, 15 * 1024 * 1024]);
  },

  'keeps the order of short and long items of one stream': async (pair) => {
    const { left } = await pair.links();
    const lengths = [10, 100_000, 5, 300_000, 0, 20_000];
    let next = 0;
    pair.serve('rpc', (incoming) =>
      pair.produce(incoming, () => (next < lengths.length ? patternedBytes(lengths[next++] ?? 0) : undefined)),
    );
    const recorder = new RecordingSink();
    pair.open(left, { interaction: 'stream', credit: 1000 }, recorder);
    await pair.until(() => recorder.isOver);
    assert.deepEqual(recorder.lengths, lengths);
  },

  'shows credit 0 to a producer that is faster than the link, and tells when there is more': async (pair) => {
    const { left } = await pair.links();
    const offered = 64 * 1024 * 1024;
    const block = patternedBytes(8192);
    let sent = 0;
    let sentSynchronously = 0;
    pair.serve('rpc', (incoming) => {
      const sink = pair.produce(incoming, () => {
        sent += block.length;
        return sent > offered ? undefined : block;
      });
      sentSynchronously = sent;
      return sink;
    });
    const recorder = new RecordingSink();
    recorder.recordsPayloads = false;
    pair.open(left, { interaction: 'stream', credit: 0x7fff_ffff }, recorder);
    await pair.until(() => recorder.isOver);
    assert.ok(sentSynchronously < offered / 2, `${sentSynchronously} bytes were offered at once`);
    assert.equal(recorder.bytes, offered);
  },

  'fails every open stream once when the link is lost, and then tells that it is down': async (pair) => {
    const { left, right } = await pair.links();
    const events: string[] = [];
    const responder = new RecordingSink();
    pair.acceptStreams('rpc', responder);
    const requester = new RecordingSink();
    requester.onEnd = () => events.push('stream');
    pair.fixture.left.listen((event) => events.push(event.kind));
    pair.open(left, { interaction: 'stream', credit: 10 }, requester);
    await pair.until(() => pair.acceptedCount === 1);
    pair.fixture.breakLink();
    await pair.until(() => requester.isOver && responder.isOver && !left.up && !right.up);
    await pair.until(() => events.includes('down'));
    assert.deepEqual(events.slice(0, 2), ['stream', 'down']);
    assert.equal(requester.events.length, 1);
    assert.ok(requester.fault?.kind === 'link' && requester.fault.written);
    assert.equal(left.open(createRequest({ interaction: 'response' }), new RecordingSink()), 'down');
  },

  'proves that a request was never written': async (pair) => {
    const { left } = await pair.links();
    const recorder = pair.sendRequest(left, textToBytes('not yet flushed'));
    const long = pair.sendRequest(left, patternedBytes(1_000_000));
    left.close('reset');
    assert.deepEqual(recorder.events, [], 'nothing is told inside close');
    await pair.until(() => recorder.isOver && long.isOver);
    for (const one of [recorder, long]) assert.ok(one.fault?.kind === 'link' && !one.fault.written);
  },

  'opens no more streams than its limit, and says so': async (pair) => {
    const { left } = await pair.links();
    const { streamsMax } = pair.fixture;
    if (streamsMax === 0) return;
    pair.acceptStreams('rpc', new RecordingSink());
    const first = pair.open(left, { interaction: 'stream' }, new RecordingSink());
    for (let count = 1; count < streamsMax; count += 1) pair.open(left, { interaction: 'stream' }, new RecordingSink());
    assert.equal(left.open(createRequest({ interaction: 'stream' }), new RecordingSink()), 'full');
    first.cancel();
    assert.equal(typeof left.open(createRequest({ interaction: 'stream' }), new RecordingSink()), 'object');
  },

  'ends one stream alone when a callback throws': async (pair) => {
    const { left } = await pair.links();
    pair.echo('rpc');
    const bad = new RecordingSink();
    bad.onItem = () => {
      throw new Error('on purpose');
    };
    pair.open(left, { interaction: 'response', data: textToBytes('bad') }, bad);
    const good = pair.sendRequest(left, textToBytes('good'));
    await pair.until(() => good.isOver);
    assert.deepEqual(good.events, ['next |good', 'complete']);
    assert.ok(left.up);
  },

  'does nothing with a stream that is over': async (pair) => {
    const { left } = await pair.links();
    pair.echo('rpc');
    const recorder = new RecordingSink();
    const stream = pair.open(left, { interaction: 'response', data: textToBytes('x') }, recorder);
    await pair.until(() => recorder.isOver);
    stream.request(5);
    stream.cancel();
    stream.complete();
    stream.fail(0x201, emptyBytes);
    stream.next(emptyBytes, emptyBytes);
    await pair.rest();
    assert.deepEqual(recorder.events, ['next |x', 'complete']);
  },

  'refuses a second acceptor of one kind, and takes one after the first is gone': async (pair) => {
    const { right } = pair.fixture;
    const unlisten = right.serve('bus', () => new RecordingSink());
    assert.throws(() => right.serve('bus', () => new RecordingSink()));
    unlisten();
    right.serve('bus', () => new RecordingSink())();
  },

  'exchanges one request and answer': async (pair) => {
    await pair.links();
    pair.echo('swim');
    const { right, left } = pair.fixture;
    let isInsideExchangeCall = true;
    const responses: (Uint8Array | undefined)[] = [];
    for (const name of [right.self.name, undefined]) {
      const exchange = {
        address: pair.fixture.rightAddress,
        name,
        kind: 'swim',
        data: textToBytes('hi'),
        timeoutMs: 5000,
      } as const;
      left.exchange(exchange, (response) => {
        assert.ok(!isInsideExchangeCall);
        responses.push(response);
      });
    }
    isInsideExchangeCall = false;
    await pair.until(() => responses.length === 2);
    assert.deepEqual(
      responses.map((response) => bytesToText(response ?? emptyBytes)),
      ['hi', 'hi'],
    );
  },

  'ends an exchange that nobody answers': async (pair) => {
    await pair.links();
    const responder = new RecordingSink();
    pair.acceptStreams('swim', responder);
    const { left, right } = pair.fixture;
    let calls = 0;
    let hasResponse = true;
    const exchange = {
      address: pair.fixture.rightAddress,
      name: right.self.name,
      kind: 'swim',
      data: textToBytes('hi'),
      timeoutMs: 200,
    } as const;
    left.exchange(exchange, (response) => {
      calls += 1;
      hasResponse = response !== undefined;
    });
    await pair.until(() => calls > 0);
    await pair.rest();
    assert.equal(calls, 1);
    assert.ok(!hasResponse);
  },
};
