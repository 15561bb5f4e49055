import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { readField } from '../../../src/base/errors.ts';
import { Pending } from '../../../src/base/pending.ts';
import { endsPerTurn, throttleEnd } from '../../../src/io/transport/throttled-ends.ts';
import { ReadTimeSlice } from '../../../src/io/transport/read-time-slice.ts';
import { SocketConnection } from '../../../src/io/transport/socket-connection.ts';
import { TurnClock } from './turn-clock.ts';

const toReset = (): Error => Object.assign(new Error('read ECONNRESET'), { syscall: 'read' });

function resetMany(clock: TurnClock, length: number): Socket[] {
  return Array.from({ length }, () => {
    const socket = new Socket().on('error', () => undefined);
    throttleEnd(socket, clock);
    return socket.destroy(toReset());
  });
}

function toConnection(socket: Socket, clock: TurnClock, writesAtOnce: boolean): SocketConnection {
  const connection = new SocketConnection({
    socket,
    clock,
    lingerMs: 1000,
    readTimeSlice: new ReadTimeSlice(clock, 1000),
    heldBytesMax: 1000,
    awake: undefined,
    remote: 'client',
    certificate: undefined,
    directWriteBytesMax: writesAtOnce ? Number.POSITIVE_INFINITY : 0,
    reset: () => socket.destroy(),
  });
  socket.on('data', (bytes: Buffer) => connection.onSocketBytes(new Uint8Array(bytes)));
  return connection;
}

describe('sockets that peers close simultaneously', () => {
  it('are all closed, over several turns', () => {
    const clock = new TurnClock();
    const sockets = resetMany(clock, 2 * endsPerTurn + 1);
    const counts = new Set<number>();
    do counts.add(sockets.filter(({ destroyed }) => destroyed).length);
    while (clock.turn(1));
    assert.deepEqual([...counts], [endsPerTurn, 2 * endsPerTurn, sockets.length]);
  });

  it('do not wait if this side destroys them', () => {
    const clock = new TurnClock();
    const last = resetMany(clock, endsPerTurn + 1).at(-1);
    assert.equal(last?.destroy().destroyed, true);
    clock.turnsUntilAsleep(1);
    assert.equal(last.errored, null);
  });

  for (const [way, expected] of [
    ['end', ['last', 'end']],
    ['resetAndDestroy', ['last', 'ECONNRESET']],
  ] as const) {
    it(`report a real ${way} in their turn, after the bytes`, async () => {
      const [clock, server] = [new TurnClock(), createServer()];
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
      const [accepted] = (await once(server, 'connection')) as [Socket];
      try {
        const events: unknown[] = [];
        throttleEnd(accepted, clock);
        resetMany(clock, endsPerTurn);
        accepted.on('data', (bytes) => events.push(String(bytes))).on('end', () => events.push('end'));
        accepted.on('error', (error) => events.push(readField(error, 'code')));
        client.write('last');
        await once(accepted, 'data');
        client[way]();
        // On loopback, the end is at the server when the call returns.
        for (let turn = 0; turn < 5; turn += 1) await nextTurn();
        assert.deepEqual(events, ['last']);
        clock.turnsUntilAsleep(1);
        await new Promise((resolve) => accepted.once('close', resolve));
        assert.deepEqual(events, expected);
      } finally {
        for (const socket of [client, accepted]) socket.destroy();
        server.close();
      }
    });
  }

  for (const writesAtOnce of [false, true]) {
    it(`deliver their last bytes if a ${writesAtOnce ? 'direct ' : ''}write fails while the close is queued`, async () => {
      const [clock, server] = [new TurnClock(), createServer()];
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
      const [accepted] = (await once(server, 'connection')) as [Socket];
      try {
        const events: string[] = [];
        throttleEnd(accepted, clock);
        resetMany(clock, endsPerTurn);
        const push = accepted.push.bind(accepted);
        const endRead = new Pending();
        accepted.push = (chunk: unknown): boolean => {
          if (chunk === null) endRead.resolve();
          return push(chunk);
        };
        const connection = toConnection(accepted, clock, writesAtOnce);
        connection.pause();
        connection.listen({
          onBytes: (bytes) => void events.push(Buffer.from(bytes).toString()),
          onDrain: () => undefined,
          onClosed: (reason) => void events.push(reason),
        });
        client.write('last', () => client.destroy());
        await endRead.promise;
        const closed = new Promise((resolve) => accepted.once('close', resolve));
        do {
          connection.write(Uint8Array.of(1));
          await nextTurn();
        } while (!accepted.destroyed);
        await closed;
        connection.resume();
        clock.turnsUntilAsleep(1);
        assert.deepEqual(events, ['last', 'ended']);
      } finally {
        for (const socket of [client, accepted]) socket.destroy();
        server.close();
      }
    });
  }
});
