import assert from 'node:assert/strict';
import type { StreamSink } from '../../../src/cluster/link/api.ts';
import type { Clock } from '../../../src/base/clock.ts';
import type { PayloadView } from '../../../src/base/payload-view.ts';
import { type BrokerLinks, BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import { encode } from '../../../src/features/broker/machine/slot/layout.ts';
import { replyLayout } from '../../../src/features/broker/machine/slot/peer-wire.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const reply = { confirmed: [], answers: [] };

function createPeers() {
  const sim = new Simulator({ seed: 1 });
  const counts = { timers: 0, cancelled: 0, fired: 0 };
  const sinks: StreamSink[] = [];
  const clock: Clock = {
    now: () => sim.now(),
    wallMs: () => sim.wallMs(),
    afterTurn: (run) => sim.afterTurn(run),
    setTimer: (at, fire) => {
      counts.timers += 1;
      return sim.setTimer(at, () => {
        counts.fired += 1;
        fire();
      });
    },
  };
  const open = (_: unknown, sink: StreamSink): object => {
    sinks.push(sink);
    return { cancel: () => void (counts.cancelled += 1) };
  };
  const links = { self: { name: 'a' }, findLink: () => ({ open }) } as unknown as BrokerLinks;
  const peers = new BrokerPeers(
    links,
    clock,
    async () => reply,
    () => undefined,
  );
  const answerLast = (): void => sinks.at(-1)?.onNext({ data: () => encode(replyLayout, reply) } as PayloadView);
  return { sim, counts, peers, answerLast, ask: () => peers.request('b', { kind: 'offline' }) };
}

describe('the requests to other brokers', () => {
  it('share a timer', async () => {
    const { counts, ask, answerLast } = createPeers();
    for (let count = 0; count < 100; count += 1) {
      const asked = ask();
      answerLast();
      assert.deepEqual(await asked, reply);
    }
    assert.equal(counts.timers, 1);
  });

  it('each time out after five seconds without a response', async () => {
    const { sim, counts, ask, answerLast } = createPeers();
    const start = sim.now();
    const ends: Promise<number>[] = [];
    for (const isAnswered of [true, false, true, false]) {
      ends.push(ask().then(() => sim.now() - start));
      if (isAnswered) answerLast();
      await sim.runAsync(1000);
    }
    await sim.runAsync(10_000);
    assert.deepEqual([await Promise.all(ends), counts.cancelled], [[0, 6000, 2000, 8000], 2]);
  });

  for (const moment of ['before', 'after'] as const) {
    it(`leave no timer when the last one, made ${moment} the stop, gets its response`, async () => {
      const { sim, counts, peers, ask, answerLast } = createPeers();
      if (moment === 'after') peers.stop();
      const asked = ask();
      if (moment === 'before') peers.stop();
      answerLast();
      await sim.runAsync(10_000);
      assert.deepEqual([await asked, counts.fired], [reply, 0]);
    });
  }

  it('still time out after the stop', async () => {
    const { sim, peers, ask, answerLast } = createPeers();
    const asked = [ask(), ask()];
    peers.stop();
    answerLast();
    await sim.runAsync(10_000);
    assert.deepEqual(await Promise.all(asked), [undefined, reply]);
  });
});
