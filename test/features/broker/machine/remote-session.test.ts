import assert from 'node:assert/strict';
import { RemoteSession } from '../../../../src/features/broker/machine/remote-session.ts';
import { Message } from '../../../../src/io/mqtt/machine/message.ts';
import type { Qos } from '../../../../src/io/mqtt/machine/packets.ts';

/** The client gets six messages, `atOnce` at a time. Says for each of its answers whether it may wait. */
function answer(receiveMax: number, qos: Qos, atOnce = 1): boolean[] {
  const waits: boolean[] = [];
  const session = new RemoteSession('me', {
    acknowledge: (_packet, _packetId, _code, mayWait) => waits.push(mayWait === true),
    mayRead: () => true,
    onDropped: (why) => assert.fail(why),
  });
  session.attach({ receiveMax, isFull: false, publish: () => true, release: () => assert.fail() });
  const message = new Message({ topic: 't', payload: new Uint8Array(), qos, retain: false });
  const terms = { qos, retain: false, subscriptionIds: undefined, shared: undefined };
  for (let place = 1; place <= 6; place += 1) {
    const notice = { connection: 'c', place, previous: place - 1, packetId: place, dup: false, terms };
    session.onSend({ kind: 'send', ...notice, message: undefined }, message);
    if (place % atOnce > 0) continue;
    for (let packetId = place - atOnce + 1; packetId <= place; packetId += 1) {
      if (qos === 1) session.onPuback(packetId, 0);
      else session.onPubrec(packetId, 0);
    }
  }
  return waits;
}

describe('a stored session on the node of its connection', () => {
  it('defers a PUBACK only while the slot can use half of the Receive Maximum without it', () => {
    assert.deepEqual(answer(4, 1), [true, true, false, true, true, false]);
    assert.deepEqual(answer(4, 1, 6), [false, false, false, false, true, true]);
    assert.ok(!answer(1, 1).includes(true));
  });

  it('never defers a PUBREC, because the client waits for the PUBREL', () => {
    assert.deepEqual(answer(64, 2), [false, false, false, false, false, false]);
  });
});
