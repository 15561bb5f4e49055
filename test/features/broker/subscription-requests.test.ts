import assert from 'node:assert/strict';
import { SubscriptionRequests } from '../../../src/features/broker/subscription-requests.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { TurnCounter } from '../../turn-counter.ts';
import { BrokerFixture } from './broker-fixture.ts';

describe('long SUBSCRIBEs of several clients', () => {
  it('are processed one chunk per turn', async () => {
    const fixture = await new BrokerFixture().start();
    const checked = new TurnCounter(fixture.simulator);
    fixture.gate.mayJoin = () => {
      checked.add();
      return true;
    };
    const clients = [await fixture.connect('a'), await fixture.connect('b'), await fixture.connect('c')];
    const subscriptions = Array.from({ length: 201 }, (_, at) => ({ topic: `t/${at}`, qos: 0 as const }));
    for (const client of clients) client.send({ cmd: 'subscribe', messageId: 1, subscriptions });
    await fixture.simulator.runAsync(50);
    assert.deepEqual([checked.total, clients.map(({ packets }) => packets.length)], [603, [1, 1, 1]]);
    assert.ok(checked.most <= 400, `${checked.most} filters in a turn`);
  });
});

describe('a long UNSUBSCRIBE', () => {
  it('is looked up in chunks before any filter is removed, and returns a reason code for each', async () => {
    const clock = new Simulator({ seed: 1 });
    const [known, lookups, sent] = [new Set(['a']), new Map<number, number>(), [] as Uint8Array[]];
    const has = (text: string): boolean => {
      lookups.set(clock.now(), (lookups.get(clock.now()) ?? 0) + 1);
      return known.has(text);
    };
    const requests = new SubscriptionRequests({
      context: { clock },
      session: { subscriptions: { has } },
      sessionEntry: { unsubscribe: (text: string) => void known.delete(text) },
      terms: { level: 5 },
      client: { send: (bytes: Uint8Array) => sent.push(bytes), isOpen: () => true, proceed: () => undefined },
    } as unknown as ConstructorParameters<typeof SubscriptionRequests>[0]);
    const filters = [...Array.from({ length: 11_000 }, () => 'a'), 'unknown'];
    requests.unsubscribe({ packetId: 1, filters } as unknown as Parameters<typeof requests.unsubscribe>[0]);
    assert.equal(lookups.size, 0);
    await clock.runAsync(200);
    assert.deepEqual([[...lookups.values()], known.size], [[5000, 5000, 1001], 0]);
    assert.deepEqual(Array.from(sent[0]?.subarray(-3) ?? []), [0, 0, 0x11]);
  });
});
