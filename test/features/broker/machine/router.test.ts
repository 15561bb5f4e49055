import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { emptyBytes } from '../../../../src/base/bytes.ts';
import type { Delivery } from '../../../../src/features/broker/machine/delivery.ts';
import { Router } from '../../../../src/features/broker/machine/router.ts';
import type { ClientSession, Subscription } from '../../../../src/features/broker/machine/session.ts';
import { Message } from '../../../../src/io/mqtt/machine/message.ts';

function open() {
  const router = new Router();
  const log: string[] = [];
  const join = (clientId: string, ...wishes: (Partial<Subscription> & { filter: string })[]): ClientSession => {
    const deliver = ({ qos, subscriptionIds = [] }: Delivery): void =>
      void log.push([clientId, qos, ...subscriptionIds].join(' '));
    const session = { clientId, deliver } as unknown as ClientSession;
    const usual = { group: undefined, noLocal: false, retainAsPublished: false, id: undefined, mayRead: undefined };
    for (const wish of wishes) router.add(session, { ...usual, qos: 0, text: wish.filter, ...wish }, toMonotonicMs(0));
    return session;
  };
  const route = (topic: string): string[] => {
    router.route(new Message({ topic, payload: emptyBytes, qos: 2, retain: false }), toMonotonicMs(0));
    return log.splice(0);
  };
  return { router, join, route };
}

describe('the router of a broker', () => {
  it('delivers a message once to each client, with all its matching subscriptions', () => {
    const { join, route } = open();
    join('one', { filter: 'a/b', qos: 1 });
    join('three', { filter: '#', id: 3 }, { filter: 'a/+', id: 1, qos: 2 }, { filter: 'a/b', id: 2 });
    join('two', { filter: 'a/b', id: 5, qos: 2, mayRead: () => false }, { filter: 'a/+', id: 4 });
    assert.deepEqual(route('a/b'), ['three 2 1 2 3', 'one 1', 'two 0 4']);
    assert.deepEqual(route('a/c'), ['three 2 1 3', 'two 0 4']);
  });

  it('skips a retired session while its filters are still in the tree', () => {
    const { router, join, route } = open();
    join('stays', { filter: 'a' });
    router.retire(join('goes', { filter: 'a' }));
    assert.deepEqual(route('a'), ['stays 0']);
  });

  it('finds many clients without a look-up for each', () => {
    const { join, route } = open();
    for (let at = 0; at < 1000; at += 1) join(`c${at}`, { filter: 'a' });
    const spies = (['has', 'get', 'set'] as const).map((name) => mock.method(Map.prototype, name));
    try {
      assert.equal(route('a').length, 1000);
    } finally {
      for (const spy of spies) spy.mock.restore();
    }
    assert.ok(spies.every((spy) => spy.mock.callCount() < 10));
  });
});
