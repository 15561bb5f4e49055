import assert from 'node:assert/strict';
import type { Stream } from '../../../../src/cluster/link/api.ts';
import { must } from '../../../../src/base/assert.ts';
import { SlabPool } from '../../../../src/cluster/link/machine/send-buffer.ts';
import { EnginePair, now, pattern, Recorder, setup, text } from './engine-pair.ts';

const tag = 1;

function ask(pair: EnginePair, sink: Recorder): Stream {
  const asked = pair.open({ interaction: 'response', data: text('ping') }, sink);
  assert.ok(typeof asked !== 'string', 'a stream');
  pair.run();
  return asked;
}

/** A pair whose server keeps the streams that it gets, and records their events. */
function holdingPair(pair = new EnginePair()): { pair: EnginePair; far: Stream[]; served: Recorder } {
  const far: Stream[] = [];
  const served = new Recorder();
  pair.server.accept = (incoming) => {
    far.push(incoming.stream);
    return served;
  };
  return { pair, far, served };
}

/**
 * Makes calls, responds to all of them, and makes as many new ones. Returns the numbers of the new calls during which the
 * client wrote.
 */
function listEarlyWrites(calls: number, dataBytes = 10, otherBusyLinks = 0, sharesProcessor = false): number[] {
  const pool = new SlabPool();
  pool.buffersWaiting = otherBusyLinks;
  const { pair, far } = holdingPair(new EnginePair({}, {}, setup, pool));
  pair.client.sharesProcessor = sharesProcessor;
  const call = (): void => void pair.open({ interaction: 'response', data: pattern(dataBytes) });
  for (let made = 0; made < calls; made += 1) call();
  pair.run();
  for (const stream of far.splice(0)) stream.next(text(''), text('pong'));
  pair.server.turn();
  pair.move(pair.server, pair.client);
  const earlyWrites: number[] = [];
  for (let made = 1; made <= calls; made += 1) {
    call();
    if (pair.move(pair.client, pair.server) > 0) earlyWrites.push(made);
  }
  pair.run();
  assert.equal(far.length, calls);
  return earlyWrites;
}

describe('the requests that follow a batch of responses', () => {
  it('are written in two halves, so that the peer can begin', () => {
    assert.deepEqual(listEarlyWrites(64), [32]);
    assert.deepEqual(listEarlyWrites(49), [25]);
  });

  it('share one write if they are few', () => {
    assert.deepEqual(listEarlyWrites(47), []);
  });

  it('share one write while many other links have something to write', () => {
    assert.deepEqual(listEarlyWrites(64, 10, 4), []);
  });

  it('share one write if the peer needs the same processor', () => {
    assert.deepEqual(listEarlyWrites(64, 10, 0, true), []);
  });

  it('need no further write if their size has split them already', () => {
    assert.deepEqual(listEarlyWrites(64, 1500), [23, 45]);
  });
});

describe('pending request', () => {
  it('is counted like a stream until its response arrives', () => {
    const { pair, far } = holdingPair();
    const sink = new Recorder();
    ask(pair, sink);
    const { engine } = pair.client;
    assert.deepEqual([engine.streamCount, engine.countOf(tag)], [1, 1]);
    must(far[0], 'a stream').next(text('m'), text('pong'));
    pair.run();
    assert.deepEqual(sink.heard, ['next m pong', 'complete']);
    assert.deepEqual([engine.streamCount, engine.countOf(tag)], [0, 0]);
  });

  it('counts against the limit of streams', () => {
    const pair = new EnginePair({ streamsMax: 2 });
    pair.server.accept = () => new Recorder();
    ask(pair, new Recorder());
    ask(pair, new Recorder());
    assert.equal(pair.open({ interaction: 'response' }), 'full');
    assert.equal(pair.open({ interaction: 'stream' }), 'full');
  });

  it('is cancelled once, and ignores a late response', () => {
    const { pair, far, served } = holdingPair();
    const sink = new Recorder();
    const asked = ask(pair, sink);
    must(far[0], 'a stream').next(text(''), text('late'));
    pair.server.turn();
    asked.cancel();
    assert.equal(pair.client.engine.countOf(tag), 0);
    pair.run();
    asked.cancel();
    assert.ok(!pair.client.isFlushDue, 'nothing is said twice');
    assert.deepEqual([sink.heard, served.heard], [[], []]);
    assert.equal(pair.client.engine.counters.late, 1);
  });

  it('notifies the peer when it is cancelled before the response', () => {
    const { pair, served } = holdingPair();
    ask(pair, new Recorder()).cancel();
    pair.run();
    assert.deepEqual(served.heard, ['cancel']);
    assert.equal(pair.client.engine.streamCount + pair.server.engine.streamCount, 0);
  });

  it('cancels nothing after its response, even if another request has its id', () => {
    const { pair, far, served } = holdingPair();
    const asked = ask(pair, new Recorder());
    must(far[0], 'a stream').next(text(''), text('pong'));
    pair.run();
    ask(pair, new Recorder());
    asked.cancel();
    pair.run();
    assert.deepEqual(served.heard, []);
    assert.equal(pair.client.engine.streamCount, 1);
  });

  it('handles an error, completion without a response, and a fragmented response', () => {
    const { pair, far } = holdingPair();
    const sinks = [new Recorder(), new Recorder(), new Recorder()];
    for (const sink of sinks) ask(pair, sink);
    must(far[0], 'a stream').fail(0x301, text('no'));
    must(far[1], 'a stream').complete();
    must(far[2], 'a stream').next(text(''), pattern(200_000));
    pair.run();
    assert.deepEqual(
      sinks.map((sink) => sink.heard),
      [['fail 0x301 no'], ['complete'], ['next 200000', 'complete']],
    );
    assert.deepEqual(must(sinks[2]?.items[0], 'an answer'), pattern(200_000));
    assert.equal(pair.client.engine.streamCount, 0);
  });

  it('is cancelled between two fragments of its response', () => {
    const { pair, far } = holdingPair();
    const sink = new Recorder();
    const asked = ask(pair, sink);
    must(far[0], 'a stream').next(text(''), pattern(200_000));
    pair.server.turn();
    pair.client.engine.receive(now, pair.server.take().subarray(0, 100_000));
    assert.ok(pair.client.engine.assemblyBytes > 0, 'a part has come');
    assert.equal(pair.client.engine.countOf(tag), 1);
    asked.cancel();
    assert.deepEqual([pair.client.engine.assemblyBytes, pair.client.engine.countOf(tag)], [0, 0]);
    assert.deepEqual(sink.heard, []);
  });

  it('does not affect other requests when its owner throws', () => {
    const { pair, far } = holdingPair();
    const [bad, good] = [new Recorder(), new Recorder()];
    bad.onItem = () => {
      throw new Error('of its owner');
    };
    ask(pair, bad);
    ask(pair, good);
    for (const one of far) one.next(text(''), text('pong'));
    pair.run();
    assert.deepEqual(pair.client.told, ['caught of its owner']);
    assert.deepEqual(good.heard, ['next pong', 'complete']);
    assert.equal(pair.client.engine.counters.callbackFailures, 1);
  });
});
