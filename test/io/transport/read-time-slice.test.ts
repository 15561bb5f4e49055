import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { mock } from 'node:test';
import { ReadTimeSlice } from '../../../src/io/transport/read-time-slice.ts';
import { SocketConnection } from '../../../src/io/transport/socket-connection.ts';
import { readingMsMax } from '../../../src/io/transport/transport-defaults.ts';
import { TurnClock } from './turn-clock.ts';

describe('time slice for reading', () => {
  it('ends after 2 ms and starts again with the next turn', () => {
    const clock = new TurnClock();
    const timeSlice = new ReadTimeSlice(clock, 2);
    const read = (): boolean => {
      assert.ok(timeSlice.mayRead());
      clock.pass(0.5);
      const goesOn = timeSlice.mayReadMore();
      clock.pass(0.5);
      return goesOn;
    };
    for (let turn = 0; turn < 3; turn += 1) {
      assert.deepEqual([read(), read(), read()], [true, true, false]);
      assert.equal(timeSlice.mayRead(), false);
      clock.turn(0);
      assert.equal(clock.planned, 0, 'and keeps no idle loop awake');
    }
  });

  it('of links schedules only one end-of-turn callback per millisecond, however many short reads arrive', () => {
    const clock = new TurnClock();
    const timeSlice = new ReadTimeSlice(clock, readingMsMax);
    const ended = Array.from({ length: 160 }, () => {
      clock.pass(1 / 16);
      assert.ok(timeSlice.mayRead() && timeSlice.mayReadMore());
      return clock.turn(0);
    });
    assert.equal(ended.filter(Boolean).length, 10);
  });

  it('of links counts a long read that begins within that millisecond', () => {
    const clock = new TurnClock();
    const timeSlice = new ReadTimeSlice(clock, readingMsMax);
    const work = mock.fn(() => clock.pass(readingMsMax / 2));
    for (let read = 0; read < 3; read += 1) timeSlice.runSoon(work);
    assert.equal(work.mock.callCount(), 2);
    clock.turn(0);
    assert.equal(work.mock.callCount(), 3);
  });

  it('lets waiting connections take turns, also when one of them throws', () => {
    const clock = new TurnClock();
    const timeSlice = new ReadTimeSlice(clock, 2);
    const order: string[] = [];
    const wait = (name: string): void =>
      timeSlice.readLater(() => {
        order.push(name);
        clock.pass(1.2);
        if (name === 'b') throw new Error('of b');
        if (order.length < 8) wait(name);
      });
    for (const name of ['a', 'b', 'c', 'd']) wait(name);
    for (let turn = 0; clock.planned > 0; turn += 1) {
      assert.ok(turn < 100);
      try {
        clock.turn(0);
      } catch (error) {
        assert.match(String(error), /of b/);
      }
    }
    assert.equal(order.join(''), 'abcdacdacd');
  });
});

describe('a connection among busy ones', () => {
  for (const event of ['end', 'close']) {
    it(`waits for its turn if many sockets ${event} simultaneously`, () => {
      const clock = new TurnClock();
      mock.method(clock, 'setTimer', () => () => undefined);
      const shared = {
        clock,
        readTimeSlice: new ReadTimeSlice(clock, 2),
        lingerMs: 1000,
        heldBytesMax: 1,
        remote: 'a',
      };
      const work = mock.fn(() => clock.pass(1.2));
      const sockets = Array.from({ length: 10 }, () => Object.assign(new Socket(), { end: work }));
      for (const socket of sockets) {
        const deps = { ...shared, socket, awake: undefined, certificate: undefined, reset: () => undefined };
        new SocketConnection(deps).listen({ onBytes: () => undefined, onDrain: () => undefined, onClosed: work });
      }
      clock.turn(0);
      for (const socket of sockets) socket.emit(event);
      assert.equal(work.mock.callCount(), 2);
      while (clock.planned > 0) clock.turn(0);
      assert.equal(work.mock.callCount(), 10);
    });
  }

  it('buffers its bytes in order until its turn, unless it has reserved time', () => {
    const clock = new TurnClock();
    const reading = new ReadTimeSlice(clock, 2);
    const got: string[] = [];
    const open = (name: string): SocketConnection => {
      const connection = new SocketConnection({
        socket: new Socket(),
        clock,
        lingerMs: 1000,
        readTimeSlice: reading,
        heldBytesMax: 65_536,
        awake: undefined,
        remote: name,
        certificate: undefined,
        reset: () => undefined,
      });
      connection.listen({
        onBytes: (bytes) => {
          got.push(`${name}${bytes[0]}`);
          clock.pass(1.2);
        },
        onDrain: () => undefined,
        onClosed: () => undefined,
      });
      return connection;
    };
    const [a, b, c] = [open('a'), open('b'), open('c')];
    for (let turn = 0; turn < 3; turn += 1) clock.turn(0);
    assert.deepEqual([a.onSocketBytes(Uint8Array.of(1)), a.onSocketBytes(Uint8Array.of(2))], [true, false]);
    assert.deepEqual([b.onSocketBytes(Uint8Array.of(1)), c.onSocketBytes(Uint8Array.of(1))], [false, false]);
    assert.deepEqual(got, ['a1', 'a2']);
    clock.turn(0);
    assert.deepEqual(got, ['a1', 'a2', 'b1', 'c1']);
    assert.deepEqual(
      [a.onSocketBytes(Uint8Array.of(3)), b.onSocketBytes(Uint8Array.of(2))],
      [false, false],
      'that was all of this turn',
    );
    for (let turn = 0; turn < 6; turn += 1) clock.turn(0);
    assert.deepEqual(got.slice(4), ['a3', 'b2']);

    c.reserveReadTime();
    for (const connection of [a, a, b, c]) connection.onSocketBytes(Uint8Array.of(4));
    assert.deepEqual(got.slice(6), ['a4', 'a4', 'c4']);
  });
});
