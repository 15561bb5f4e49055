import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';

/** Stands for a server: it does nothing but hold a connection, which ends with it, and it with the connection. */
const program = `
const socket = require('node:net').connect(Number(process.argv[1]), '127.0.0.1');
socket.write('here');
socket.on('close', () => process.exit());
setInterval(() => {}, 1000);
`;
const runner = `
import { roles } from './bench/harness/broker.ts';
const port = process.argv[1];
await roles.program({ program: process.execPath, args: ['-e', ${JSON.stringify(program)}, port], port: Number(port) });
`;

describe('the server of a broker', () => {
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    it(`exits with its parent process, including on ${signal}`, async () => {
      const listener = createServer().listen(0, '127.0.0.1');
      await once(listener, 'listening');
      const parent = startRunner(listener);
      const held = await nextSpeaker(listener);
      try {
        const closed = once(held, 'close', { signal: AbortSignal.timeout(5000) });
        parent.kill(signal);
        await closed;
      } finally {
        held.destroy();
        listener.close();
      }
    });
  }
});

function startRunner(listener: Server): ChildProcess {
  const address = listener.address();
  assert.ok(typeof address === 'object' && address !== null);
  const args = ['--input-type=module', '-e', runner, address.port.toString()];
  return spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit'] });
}

/** The connection of the server. A connection that only checks the port sends nothing. */
function nextSpeaker(listener: Server): Promise<Socket> {
  return new Promise((resolve) => {
    listener.on('connection', (socket: Socket) => {
      // A killed process may end it with a reset.
      socket.on('error', () => socket.destroy());
      socket.once('data', () => resolve(socket));
    });
  });
}
