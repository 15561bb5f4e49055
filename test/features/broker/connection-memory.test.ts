import assert from 'node:assert/strict';
import { BrokerSessions } from '../../../src/features/broker/broker-sessions.ts';
import { RetainedSender } from '../../../src/features/broker/retained-sender.ts';
import { UnauthenticatedLimit } from '../../../src/io/transport/unauthenticated-limit.ts';
import { collectGarbage } from '../../collect-garbage.ts';
import { BrokerFixture, message, subscribed } from './broker-fixture.ts';

/** Connects a client that subscribes. Says whether the receiver or the result of a method is still in memory while that client stays. */
async function isKept<Owner extends object>(
  owner: Owner,
  name: keyof Owner,
  what: 'this' | 'result',
): Promise<boolean> {
  const fixture = await new BrokerFixture().start();
  const method = owner[name] as (...given: unknown[]) => object;
  const watched: WeakRef<object>[] = [];
  function watch(this: object, ...given: unknown[]): object {
    const result = method.apply(this, given);
    watched.push(new WeakRef(what === 'this' ? this : result));
    return result;
  }
  Reflect.set(owner, name, watch);
  const subscribing = subscribed(fixture, 'a', { topic: 'boiler/a/command/#', qos: 1 });
  const client = await subscribing.finally(() => Reflect.set(owner, name, method));
  await fixture.simulator.runAsync(60_000);
  await collectGarbage();
  assert.deepEqual([watched.length, client.closed], [1, false]);
  return watched[0]?.deref() !== undefined;
}

describe('a connected client of a broker', () => {
  it('does not retain its entry in the limit for unauthenticated connections', async () => {
    assert.equal(await isKept(UnauthenticatedLimit.prototype, 'enter', 'result'), false);
  });

  it('does not retain the objects that were needed to open its session', async () => {
    assert.equal(await isKept(BrokerSessions.prototype, 'open', 'result'), false);
  });

  it('does not hold on to the sender of its retained messages', async () => {
    assert.equal(await isKept(RetainedSender.prototype, 'add', 'this'), false);
  });

  it('gets retained messages for a later subscription too', async () => {
    const fixture = await new BrokerFixture().start();
    const client = await subscribed(fixture, 'a', { topic: 'first', qos: 0 });
    await client.say(message('later', 'kept', 0, true));
    client.send({ cmd: 'subscribe', messageId: 2, subscriptions: [{ topic: 'later', qos: 0 }] });
    await client.turn();
    const payloads = client.packets.flatMap((packet) => (packet.cmd === 'publish' ? [String(packet.payload)] : []));
    assert.deepEqual(payloads, ['kept']);
  });
});
