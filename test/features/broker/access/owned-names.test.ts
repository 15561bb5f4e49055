import assert from 'node:assert/strict';
import { mock } from 'node:test';
import * as fc from 'fast-check';
import { OwnedNames } from '../../../../src/features/broker/access/owned-names.ts';
import { BrokerFixture, leave, message, subscribed } from '../broker-fixture.ts';

const own = `\${username}`;
const authenticate = () => ({ kind: 'admitted' }) as const;

describe('names that belong to users', () => {
  it('prevent a user from taking the unused client id of another user', async () => {
    const clientIds = { boilers: ['boiler-*'], '*': [own, `${own}:*`] };
    const fixture = await new BrokerFixture({ authenticate, gate: { clientIds } }).start();
    const isAdmitted = async (username: string, clientId: string): Promise<boolean> =>
      !/0x85/.test((await fixture.greet(clientId, { username })).take().join());
    for (const [user, id] of [
      ['eve', 'boiler-1'],
      ['eve', 'ann'],
      ['*', 'ann'],
      ['boiler-1', 'boiler-1'],
    ] as const) {
      assert.equal(await isAdmitted(user, id), false, `${user} as ${id}`);
    }
    for (const [user, id] of [
      ['boilers', 'boiler-1'],
      ['ann', 'ann'],
      ['ann', 'ann:phone'],
      ['eve', ''],
    ] as const) {
      assert.equal(await isAdmitted(user, id), true, `${user} as ${id}`);
    }
  });

  it('prevent a reader from consuming the messages of a group', async () => {
    const fixture = await new BrokerFixture({
      authenticate,
      gate: { sharedGroups: { worker: ['jobs', '$queue'] } },
    }).start();
    const subscriptions = ['$share/jobs/a', '$queue/a', '$share/other/a'].map((topic) => ({ topic, qos: 0 as const }));
    const [eve, worker] = [
      await fixture.connect('e', { username: 'eve' }),
      await fixture.connect('w', { username: 'worker' }),
    ];
    assert.deepEqual(await eve.say({ cmd: 'subscribe', messageId: 1, subscriptions }), ['suback 135,135,0']);
    await worker.say({ cmd: 'subscribe', messageId: 1, subscriptions: subscriptions.slice(0, 1) });
    for (const text of ['1', '2']) await eve.say(message('a', text, 0));
    assert.equal(worker.take().length, 2);
  });

  it('let the users that have the same group divide its messages', async () => {
    const gate = { sharedGroups: { one: ['jobs'], two: ['jobs'] } };
    const fixture = await new BrokerFixture({ authenticate, gate }).start();
    const join = (username: string) => subscribed(fixture, username, { topic: '$share/jobs/a', qos: 0 }, { username });
    const [one, two, sender] = [await join('one'), await join('two'), await fixture.connect('sender')];
    for (const text of ['1', '2']) await sender.say(message('a', text, 0));
    assert.deepEqual([one.take().length, two.take().length], [1, 1]);
  });

  it('remove a stored session from a group that it may no longer use', async () => {
    const fixture = await new BrokerFixture({ authenticate }).start();
    const stored = { username: 'eve', clean: false, properties: { sessionExpiryInterval: 600 } };
    await leave(await subscribed(fixture, 'e', { topic: '$share/jobs/a', qos: 1 }, stored));
    // As after a restart with the option.
    mock.method(fixture.gate, 'mayJoin', () => false);
    const eve = await fixture.connect('e', stored);
    await eve.turn(100);
    assert.deepEqual(await eve.say(message('a', 'job', 0)), []);
    assert.equal(fixture.broker.counters.subscriptions, 0);
  });

  it('match like a pattern with wildcards', async () => {
    const text = (...letters: string[]) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 6 });
    const property = fc.property(text('a', 'b', '*'), text('a', 'b'), (pattern, name) => {
      assert.equal(
        new OwnedNames({ '*': [pattern] }).allows('u', name),
        new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(name),
      );
    });
    await fc.assert(property, { seed: 1, numRuns: 2000 });
  });
});
