import assert from 'node:assert/strict';
import { Usage } from '../../../src/cluster/access/usage.ts';
import { must } from '../../../src/base/assert.ts';
import { HeldTopics, type HeldTopicsDeps } from '../../../src/features/broker/cluster/held-topics.ts';
import type { HeldRequest } from '../../../src/features/broker/machine/slot/commands.ts';
import { decode, encode } from '../../../src/features/broker/machine/slot/layout.ts';
import { requestLayout } from '../../../src/features/broker/machine/slot/peer-wire.ts';

describe('the topics that another broker holds back', () => {
  it('block the owner of large queues first, and other owners later and rarely', () => {
    let nowMs = 0;
    const clock = { now: () => nowMs } as HeldTopicsDeps['clock'];
    const usage = new Usage({ clock, readHeap: () => ({ liveBytes: 0, limitBytes: 1000 }) });
    const holding = usage.open({ owner: 'ann', quotas: {} }, 'stored');
    const session = { subscriptions: new Map([['a', { filter: 'a', qos: 1 }]]) };
    const all = new Map([['away', { clientId: 'away', record: { isStored: true }, session, holding }]]);
    const ask = (node: string, request: HeldRequest): void => {
      const received = must(decode(requestLayout, encode(requestLayout, request)), 'a request');
      if (node === 'b') other.receive(received as HeldRequest, 'a');
    };
    const deps = {
      clock,
      peers: { self: 'a', others: new Map([['b', undefined]]), request: ask },
      users: { usage },
      limits: { queueMax: 1000 },
      isMissingBufferFull: () => false,
      isDurable: () => false,
      slots: () => [{ clients: { all } }],
    } as unknown as HeldTopicsDeps;
    const [own, other] = [new HeldTopics(deps), new HeldTopics(deps)];
    const findStopped = (addedBytes: number, passedMs: number): string[] => {
      holding.add('queued', 0, addedBytes);
      nowMs += passedMs;
      own.update();
      return ['ann', 'bob'].filter((owner) => other.has('a', owner));
    };
    assert.deepEqual(findStopped(300, 0), []);
    assert.deepEqual(findStopped(75, 0), ['ann']);
    assert.deepEqual(findStopped(75, 0), ['ann', 'bob']);
    assert.deepEqual(findStopped(0, 30_000), ['ann']);
    assert.deepEqual(findStopped(-150, 1000), []);
    assert.deepEqual(findStopped(150, 1000), ['ann']);
    assert.deepEqual(findStopped(-150, 1000), []);
    assert.deepEqual(findStopped(150, 600_000), ['ann', 'bob']);
  });

  it('let the broker become idle again after heap pressure that blocked nothing', () => {
    let state = 'full';
    const held = new HeldTopics({
      clock: { now: () => 0 },
      users: { usage: { findQueueState: () => state } },
      isMissingBufferFull: () => false,
      slots: () => [],
    } as unknown as HeldTopicsDeps);
    held.update();
    assert.equal(held.isIdle, false);
    state = 'light';
    held.update();
    assert.equal(held.isIdle, true);
  });

  it('block no other tenant, however many sessions have large queues', () => {
    const clock = { now: () => 0 } as HeldTopicsDeps['clock'];
    const usage = new Usage({ clock, readHeap: () => ({ liveBytes: 0, limitBytes: 1000 }) });
    const holding = usage.open({ owner: 'tenant--acme', quotas: {} }, 'stored');
    holding.add('queued', 0, 450);
    const clients = Array.from({ length: 300 }, (_, at) => {
      const session = { subscriptions: new Map([['a', { filter: `$tenant/acme/t${at}`, qos: 1 }]]) };
      return [at, { clientId: `tenant--acme.c${at}`, record: { isStored: true }, session, holding }] as const;
    });
    const held: HeldTopics = new HeldTopics({
      clock,
      peers: { self: 'a', others: new Map(), request: (node: string, hold: HeldRequest) => held.receive(hold, node) },
      users: { usage },
      limits: { queueMax: 1000 },
      isMissingBufferFull: () => false,
      isDurable: () => true,
      slots: () => [{ clients: { all: new Map(clients) } }],
    } as unknown as HeldTopicsDeps);
    held.update();
    const topics = ['$tenant/acme/', '$tenant/zeta/', ''].flatMap((root) => [`${root}t1`, `${root}$p2p/c1`]);
    assert.deepEqual(
      topics.filter((topic) => held.has(topic, 'another login')),
      ['$tenant/acme/t1', '$tenant/acme/$p2p/c1'],
    );
  });
});
