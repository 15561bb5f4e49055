import assert from 'node:assert/strict';
import { IncomingMessage } from 'node:http';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type WebSocket, WebSocketServer } from 'ws';
import { ReadTimeSlice } from '../../../src/io/transport/read-time-slice.ts';
import { respondToPings, limitFrames } from '../../../src/io/transport/websocket-limits.ts';
import { TurnClock } from './turn-clock.ts';

const toPing = (number: number): Buffer => Buffer.of(0x89, 0x81, 0, 0, 0, 0, number);

/** The side of the server, and the stream below it. */
async function accept(): Promise<{ socket: WebSocket; below: Duplex; written: Buffer[] }> {
  const written: Buffer[] = [];
  const below = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      written.push(chunk);
      done();
    },
  });
  const request = Object.assign(new IncomingMessage(new Socket()), { method: 'GET' });
  request.headers = { upgrade: 'websocket', 'sec-websocket-key': btoa('a'.repeat(16)), 'sec-websocket-version': '13' };
  const server = new WebSocketServer({ noServer: true, autoPong: false });
  const socket = await new Promise<WebSocket>((resolve) => server.handleUpgrade(request, below, Buffer.of(), resolve));
  written.length = 0;
  return { socket, below, written };
}

describe('the frames of WebSocket clients', () => {
  it('wait for later turns when the time slice is spent, also those of a client that has gone', async () => {
    const clock = new TurnClock();
    const reading = new ReadTimeSlice(clock, 2);
    const seen: string[] = [];
    for (const name of ['a', 'b']) {
      const { socket, below } = await accept();
      limitFrames(socket, reading);
      socket.on('ping', ([number]) => {
        seen.push(`${name}${String(number)}`);
        clock.pass(2);
      });
      socket.on('close', () => seen.push(`${name} closed`));
      for (const number of [1, 2]) below.push(toPing(number));
      await nextTurn();
      if (name === 'b') below.destroy();
    }
    await nextTurn();
    assert.deepEqual(seen, ['a1']);
    clock.turn(0);
    assert.deepEqual(seen, ['a1', 'a2']);
    clock.turnsUntilAsleep(0);
    await nextTurn();
    assert.deepEqual(seen, ['a1', 'a2', 'b1', 'b2', 'b closed']);
  });

  it('get pongs for the first pings of a flood, and for the last one', async () => {
    const { socket, below, written } = await accept();
    respondToPings(socket);
    const numbers = Array.from({ length: 200 }, (_, at) => at);
    below.push(Buffer.concat(numbers.map(toPing)));
    await nextTurn();
    const answered = Array.from(Buffer.concat(written)).filter((_, at) => at % 3 === 2);
    assert.deepEqual(answered, [...numbers.slice(0, 16), 199]);
  });
});
