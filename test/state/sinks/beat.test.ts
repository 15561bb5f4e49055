import assert from 'node:assert/strict';
import { after } from '../../../src/base/clock.ts';
import { Beat, beatMs, beatMsMax, beatMsMin } from '../../../src/state/sinks/beat.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

function open() {
  const cluster = new SimCluster(1, []);
  const beat = new Beat(cluster.simulator, 200);
  const sent: string[] = [];
  const begin = (name: string): (() => void) => {
    const end = beat.begin();
    if (beat.isOn) beat.atNextBeat(() => sent.push(name));
    else sent.push(name);
    return end;
  };
  return { cluster, sent, begin };
}

/** The function sends a report every `gapMs`, 1,200 times, and returns the time between the last two batches. */
function createSender(
  busyShare: number,
  lingerMaxMs = 200,
  gapMs = 5,
): (storingMs: (index: number) => number) => Promise<number> {
  const cluster = new SimCluster(1, []);
  const { simulator } = cluster;
  const beat = new Beat(Object.assign(simulator, { busyMs: () => simulator.now() * busyShare }), lingerMaxMs);
  return async (storingMs) => {
    const sentAt = new Set<number>();
    for (let index = 0; index < 1200; index += 1) {
      const end = beat.begin();
      const send = (): void => {
        sentAt.add(simulator.now());
        simulator.setTimer(after(simulator.now(), storingMs(index)), end);
      };
      if (beat.isOn) beat.atNextBeat(send);
      else send();
      await cluster.pass(gapMs);
    }
    const [before = 0, last = 0] = [...sentAt].slice(-2);
    return Math.round(last - before);
  };
}

describe('the batching interval (beat) of reports', () => {
  it('does not delay a sender that waits for the responses to each batch', async () => {
    const { cluster, sent, begin } = open();
    for (let batch = 1; batch <= 3; batch += 1) {
      const ends = [begin('first'), begin('second')];
      assert.equal(sent.length, 2 * batch);
      await cluster.pass(1);
      for (const end of ends) end();
    }
  });

  it('delays overlapping reports for at most one beat, and stops batching when they complete', async () => {
    const { cluster, sent, begin } = open();
    const ends: (() => void)[] = [];
    for (const name of ['a', 'b', 'c']) {
      ends.push(begin(name));
      await cluster.pass(0.01);
    }
    assert.deepEqual(sent, ['a']);
    await cluster.pass(beatMs);
    assert.deepEqual(sent, ['a', 'b', 'c']);
    for (const end of ends) end();
    await cluster.pass(beatMs);
    begin('d');
    assert.equal(sent.at(-1), 'd');
  });

  it('starts batching after an event that has been in flight for 99 ms, but not for 200 ms', async () => {
    for (const firstMs of [0, 50, 99, 150]) {
      for (const [openMs, isHeld] of [
        [99, true],
        [200, false],
      ] as const) {
        const { cluster, sent, begin } = open();
        begin('ended')();
        await cluster.pass(firstMs);
        begin('open');
        await cluster.pass(openMs);
        begin('next');
        assert.equal(!sent.includes('next'), isHeld, `${firstMs} ms and ${openMs} ms`);
      }
    }
  });

  it('grows to the time that a busy node needs to store a batch, and shrinks with it', async () => {
    const sendFor = createSender(1);
    assert.equal(await sendFor(() => 10), beatMs);
    assert.equal(await sendFor(() => 100), 4 * beatMs);
    assert.equal(await sendFor(() => 1500), beatMsMax);
    assert.equal(await sendFor(() => 10), beatMs);
  });

  it('does not grow for a slow sink that only some reports have', async () => {
    assert.equal(await createSender(1)((index) => (index % 2 === 0 ? 10 : 1500)), beatMs);
  });

  it('does not grow while the node is mostly idle', async () => {
    assert.equal(await createSender(0.1)(() => 300), beatMs);
  });

  it('is at most lingerMax, down to the shortest interval', async () => {
    const intervals = [];
    for (const lingerMaxMs of [0, 5, 9, 10, 19, 20]) intervals.push(await createSender(0.1, lingerMaxMs, 1)(() => 4));
    assert.deepEqual(intervals, [beatMsMin, 5, 5, 10, 10, 20]);
  });

  it('exceeds a low lingerMax only while the node is short of CPU time', async () => {
    const sendFor = createSender(1, 0, 1);
    assert.equal(await sendFor(() => 4), 10);
    assert.equal(await sendFor(() => 8), beatMs);
    assert.equal(await sendFor(() => 50), 2 * beatMs);
    assert.equal(await sendFor(() => 2), beatMsMin);
  });

  it('flushes a large batch at the end of the event loop turn', async () => {
    const { cluster, sent, begin } = open();
    begin('open');
    await cluster.pass(0.01);
    for (let count = 0; count < 200; count += 1) begin('many');
    await cluster.pass(0.01);
    assert.equal(sent.length, 201);
  });
});
