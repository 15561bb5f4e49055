/** The limit: lines of JSON on a socket, which the server syncs to a file before it answers. It has no leases and no recovery. */
import { once } from 'node:events';
import { fdatasyncSync, openSync, writeSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Roles } from '../harness/agent.ts';
import type { MailRun, Queue, ServerSetup } from './queue.ts';
import { type ClientSetup, startLoad } from './steady-load.ts';

/** `next` gives the result of a run, if any, and takes the next run. The load never lets the queue run empty. */
type Request =
  | readonly ['start', readonly MailRun[]]
  | readonly ['next', id?: string, result?: number]
  | readonly ['read', string];

export const roles: Roles = {
  server: async ({ port, folder }: ServerSetup) => {
    const file = openSync(join(folder, 'log'), 'a');
    const answer = createAnswerer();
    const server = createServer({ noDelay: true }, (socket) => {
      createInterface(socket).on('line', (line) => {
        writeSync(file, line);
        fdatasyncSync(file);
        socket.write(`${JSON.stringify((JSON.parse(line) as Request[]).map(answer))}\n`);
      });
    });
    await once(server.listen(port, '127.0.0.1'), 'listening');
    return { stop: () => undefined };
  },

  client: ({ port, load }: ClientSetup) => {
    const ask = dial(port);
    const queue: Queue = {
      start: (runs) => ask(['start', runs]),
      work: (concurrency, handle) =>
        Array.from({ length: concurrency }, async () => {
          let run = (await ask(['next'])) as MailRun;
          for (;;) run = (await ask(['next', run.id, await handle(run)])) as MailRun;
        }),
      readResult: (id) => ask(['read', id]),
    };
    return startLoad(queue, load);
  },
};

function createAnswerer(): (request: Request) => unknown {
  const waiting: MailRun[] = [];
  const results = new Map<string, number | undefined>();
  return (request) => {
    if (request[0] === 'read') return results.get(request[1]);
    if (request[0] === 'next') {
      if (request[1] !== undefined) results.set(request[1], request[2]);
      return waiting.shift();
    }
    for (const run of request[1]) {
      if (results.has(run.id)) continue;
      results.set(run.id, undefined);
      waiting.push(run);
    }
    return true;
  };
}

/** The requests of one turn share a line, and so a sync. */
function dial(port: number): (request: Request) => Promise<unknown> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  const unsent: Request[] = [];
  const open: ((answer: unknown) => void)[] = [];
  createInterface(socket).on('line', (line) => {
    for (const answer of JSON.parse(line) as unknown[]) open.shift()?.(answer);
  });
  return (request) => {
    if (unsent.push(request) === 1) setImmediate(() => socket.write(`${JSON.stringify(unsent.splice(0))}\n`));
    return new Promise((resolve) => open.push(resolve));
  };
}
