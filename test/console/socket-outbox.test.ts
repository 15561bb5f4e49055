import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { toEventMessage } from '../../src/console/clients/short-event-cache.ts';
import { SocketOutbox } from '../../src/console/clients/socket-outbox.ts';
import { WriteTimeSlice } from '../../src/io/transport/write-time-slice.ts';
import { SpentClock } from '../spent-clock.ts';
import { sentToText } from './sent-text.ts';

function open(clock: SpentClock, timeSlice: WriteTimeSlice, writeMs: number) {
  const socket = { sent: new Array<string>(), isBehind: false, waitingMax: Infinity };
  const outbox = new SocketOutbox(timeSlice, {
    write: (text) => {
      clock.spend(writeMs);
      socket.sent.push(sentToText(text));
    },
    isBehind: () => socket.isBehind,
    waitingMax: () => socket.waitingMax,
  });
  return { socket, outbox };
}

describe('the outbox of a WebSocket client', () => {
  const texts = Array.from({ length: 100 }, (_, at) => JSON.stringify(at % 40 === 39 ? 'x'.repeat(2000) : `ä\n${at}`));

  it('spreads one event for many clients over several event loop turns', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const clients = Array.from({ length: 50 }, () => open(clock, timeSlice, 1));
    for (const { outbox } of clients) outbox.send('1');
    const turns = clock.countTurns(() => clients.flatMap(({ socket }) => socket.sent).length);
    assert.deepEqual(turns, [15, 15, 15, 5]);
  });

  it('sends queued messages in order, and closes after them', () => {
    const clock = new SpentClock();
    const { socket, outbox } = open(clock, new WriteTimeSlice(clock), 1);
    for (const text of texts) outbox.send(text);
    outbox.finish(() => socket.sent.push('close'));
    assert.ok(Math.max(...clock.countTurns(() => socket.sent.length)) < 50);
    assert.deepEqual([socket.sent, outbox.waitingLength], [[...texts, 'close'], 0]);
  });

  it('builds the messages of one event for many subscriptions lazily, and keeps the order', () => {
    const clock = new SpentClock();
    const { socket, outbox } = open(clock, new WriteTimeSlice(clock), 1);
    const send = mock.method(outbox, 'send');
    const sendEvents = (afterId: string): string[] =>
      Array.from({ length: 1000 }, (_, id) => {
        outbox.sendEvent(id, afterId);
        return toEventMessage(id, afterId);
      });
    const first = sendEvents(',"value":"ä"}');
    assert.equal(send.mock.callCount(), 32);
    outbox.send('1');
    const wanted = [...first, '1', ...sendEvents(',"value":"ä"}'), ...sendEvents(',"value":2}')];
    assert.ok(outbox.waitingLength > 0.95 * wanted.join('').length);
    outbox.finish(() => socket.sent.push('close'));
    assert.ok(Math.max(...clock.countTurns(() => socket.sent.length)) < 50);
    assert.deepEqual([socket.sent, outbox.waitingLength], [[...wanted, 'close'], 0]);
  });

  it('does not count a client as slow because others used up the time slice', () => {
    const clock = new SpentClock();
    const { socket, outbox } = open(clock, new WriteTimeSlice(clock), 20);
    socket.waitingMax = 100;
    for (const text of texts) outbox.send(text);
    assert.ok(outbox.waitingLength <= 100);
  });

  it('writes only a few messages to a congested socket, and the rest when it has drained', () => {
    const clock = new SpentClock();
    const { socket, outbox } = open(clock, new WriteTimeSlice(clock), 0);
    socket.isBehind = true;
    for (const text of texts) outbox.send(text);
    assert.equal(socket.sent.length, 16);
    socket.isBehind = false;
    outbox.onWritten();
    assert.deepEqual(socket.sent, texts);
  });
});
