import assert from 'node:assert/strict';
import { LiveAccess } from '../../../../src/cluster/access/live-access.ts';
import { type Account, resolveAccess } from '../../../../src/cluster/access/options.ts';
import type { DenyRule } from '../../../../src/features/broker/access/deny-list.ts';
import { BrokerFixture, leave, message, subscribed } from '../broker-fixture.ts';

const sources = { hash: (bytes: Uint8Array): Uint8Array => bytes };
const usual = { key: new Uint8Array(32), subscribe: ['/mqtt/a', '/mqtt/b'], view: ['metrics'] };
const stored = { username: 'fleet', clean: false, properties: { sessionExpiryInterval: 1000 } };

/** The clients `a` and `b` of one account are away. Each has a queued message and a will that is due in 10 s. */
async function create() {
  const fixture = await new BrokerFixture({ authenticate: () => ({ kind: 'admitted' }) }).start();
  const { gate, simulator, broker } = fixture;
  const access = new LiveAccess(resolveAccess({}, {}, sources));
  const change = (more: Partial<Account>): void =>
    access.set('fleet', resolveAccess({ fleet: { ...usual, ...more } }, {}, sources));
  change({});
  access.revocations.listen((user, revocation) => gate.revocations.revoke(user, revocation));
  const wills: string[] = [];
  fixture.bus.subscribe('/mqtt/will', ({ topic }) => void wills.push(topic));
  const will = { topic: 'will', payload: Buffer.of(), properties: { willDelayInterval: 10 } };
  const writer = await fixture.connect('writer');
  for (const topic of ['a', 'b']) {
    await leave(await subscribed(fixture, topic, { topic, qos: 1 }, { ...stored, will }));
    await writer.say(message(topic, 'x', 1));
  }
  await leave(writer);
  const deny = (rule: DenyRule): void => {
    gate.denyList.merge(gate.denyList.createRecord(rule));
    broker.enforceDenyList();
  };
  /** How many sessions and wills there are after everything that was due. */
  const count = async (): Promise<readonly number[]> => {
    await simulator.runAsync(40_000);
    return [broker.counters.sessionsAway, wills.length];
  };
  return { access, simulator, change, deny, count };
}

describe('stored MQTT sessions and their wills', () => {
  it('both survive when the account gains a permission', async () => {
    const { change, count } = await create();
    change({ publish: ['/**'] });
    assert.deepEqual(await count(), [2, 2]);
  });

  it('both end when the account is deleted or permanently denied', async () => {
    const [deleted, denied] = [await create(), await create()];
    deleted.access.delete('fleet');
    denied.deny({ by: 'user-pattern', value: 'fl*' });
    assert.deepEqual([...(await deleted.count()), ...(await denied.count())], [0, 0, 0, 0]);
  });

  const harmless: Record<string, Partial<Account>> = {
    'another key': { key: new Uint8Array(32).fill(1) },
    'a wider pattern': { subscribe: ['/mqtt/**'] },
    'a lost right for the console': { view: [] },
  };
  for (const [name, more] of Object.entries(harmless)) {
    it(`only the wills end with ${name}`, async () => {
      const { change, count } = await create();
      change(more);
      assert.deepEqual(await count(), [2, 0]);
    });
  }

  it('only the session with a refused subscription ends', async () => {
    const { change, count } = await create();
    change({ subscribe: ['/mqtt/a'] });
    assert.deepEqual(await count(), [1, 0]);
  });

  it('no session ends when the permissions are restored, as when a role is renamed', async () => {
    const { change, count, simulator } = await create();
    change({ subscribe: [] });
    await simulator.runAsync(5000);
    change({});
    assert.deepEqual(await count(), [2, 0]);
  });

  it('only the wills end when an address is denied, or a user is denied temporarily', async () => {
    const [address, paused] = [await create(), await create()];
    address.deny({ by: 'address', value: '10.0.0.0/8' });
    paused.deny({ by: 'user', value: 'fleet', untilMs: paused.simulator.wallMs() + 60_000 });
    assert.deepEqual([...(await address.count()), ...(await paused.count())], [2, 0, 2, 0]);
  });
});
