import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { awaitDial } from '../../../src/io/transport/socket-dial.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a dial to a name with several addresses', () => {
  for (const [codes, fault] of [
    [['ECONNREFUSED', 'ECONNREFUSED'], 'refused'],
    [['ENETUNREACH', 'ECONNREFUSED'], 'refused'],
    [['ECONNREFUSED', 'ETIMEDOUT'], 'silent'],
    [['ECONNREFUSED', 'EHOSTUNREACH'], 'failed'],
    [['ENETUNREACH', 'EADDRNOTAVAIL'], 'failed'],
  ] as const) {
    it(`is ${fault} after ${codes.join(' and ')}, and names each reason`, async () => {
      const socket = new Socket();
      const dialed = awaitDial({
        to: { host: 'peer.test', port: 1 },
        clock: new Simulator({ seed: 1 }),
        timeoutMs: 1000,
        event: 'connect',
        open: () => socket,
        wrap: () => undefined,
      });
      // Node.js gives the whole the code of its first error, and no message.
      const errors = codes.map((code) => Object.assign(new Error(code), { code }));
      socket.emit('error', Object.assign(new AggregateError(errors, ''), { code: codes[0] }));
      await assert.rejects(dialed, { details: fault, message: new RegExp(codes.join(', ')) });
    });
  }
});
