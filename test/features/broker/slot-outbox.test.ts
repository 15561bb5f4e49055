import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Pending } from '../../../src/base/pending.ts';
import type { BrokerPeers } from '../../../src/features/broker/cluster/broker-peers.ts';
import { SlotOutbox } from '../../../src/features/broker/cluster/slot-outbox.ts';
import { done, type PeerReply } from '../../../src/features/broker/machine/slot/commands.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the outbox of a broker', () => {
  it('times out each late command once, even after a slot has confirmed some of them', async () => {
    const clock = new Simulator({ seed: 1 });
    const replies: Pending<PeerReply>[] = [];
    const request = (): Promise<PeerReply> => {
      const reply = new Pending<PeerReply>();
      replies.push(reply);
      return reply.promise;
    };
    const counters = { slotRetries: 0, slotTimeouts: 0, messagesRefused: 0 };
    const peers = { request } as unknown as BrokerPeers;
    const outbox = new SlotOutbox({ clock, peers, instanceId: 's', findOwner: () => 'b', counters });
    const answered: string[] = [];
    const post = (filter: string): void => outbox.post([0, 1], { kind: 'probe', filter }, () => answered.push(filter));
    const tickAfter = async (ms: number): Promise<string> => {
      await clock.runAsync(ms);
      outbox.tick();
      return answered.join('');
    };
    post('a');
    post('b');
    assert.equal(await tickAfter(30_000), '');
    post('c');
    assert.equal(await tickAfter(31_000), 'ab');
    replies[0]?.resolve({ confirmed: [0, 1], answers: [done(0), done(0)] });
    assert.equal(await tickAfter(1000), 'ab');
    assert.deepEqual([await tickAfter(30_000), counters.slotTimeouts], ['abc', 3]);
  });

  it('visits on a tick only the queues that have commands', async () => {
    const clock = new Simulator({ seed: 1 });
    const counters = { slotRetries: 0, slotTimeouts: 0, messagesRefused: 0 };
    const slots = Array.from({ length: 64 }, (_, slot) => slot);
    const peers = {
      request: async () => ({ confirmed: slots.slice(1), answers: [done(0)] }),
    } as unknown as BrokerPeers;
    const outbox = new SlotOutbox({ clock, peers, instanceId: 's', findOwner: () => 'b', counters });
    // The queues are private, so the test gets them when the outbox stores them in its map.
    const set = mock.method(Map.prototype, 'set');
    outbox.post(slots, { kind: 'probe', filter: 'a' });
    set.mock.restore();
    await clock.runAsync(100);
    outbox.tick();
    const visited = new Set<unknown>();
    for (const call of set.mock.calls) {
      const [slot, queue] = call.arguments as [unknown, { posted?: unknown }];
      const { posted } = queue;
      const get = (): unknown => {
        visited.add(slot);
        return posted;
      };
      if (posted !== undefined) Object.defineProperty(queue, 'posted', { get });
    }
    outbox.tick();
    assert.deepEqual([...visited], [0]);
  });

  it('retries a few refused commands on every tick, and a backlog once a second or when its slot has moved', async () => {
    for (const [count, expected] of [
      [10, 20],
      [4000, 2],
    ] as const) {
      const clock = new Simulator({ seed: 1 });
      const counters = { slotRetries: 0, slotTimeouts: 0, messagesRefused: 0 };
      const peers = { request: async () => ({ confirmed: [], answers: [] }) } as unknown as BrokerPeers;
      const outbox = new SlotOutbox({ clock, peers, instanceId: 's', findOwner: () => 'b', counters });
      for (let left = count; left > 0; left -= 1) outbox.post([0], { kind: 'probe', filter: 'a' });
      for (let ticks = 20; ticks > 0; ticks -= 1) {
        outbox.tick();
        await clock.runAsync(100);
      }
      assert.equal(counters.slotRetries, expected);
      outbox.onMoved(0);
      await clock.runAsync(1);
      assert.equal(counters.slotRetries, expected + 1);
    }
  });
});
