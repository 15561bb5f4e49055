import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { batchAccepts } from '../../../src/io/transport/accept-batches.ts';
import type { ConnectionServer } from '../../../src/io/transport/connections.ts';
import { TcpConnections } from '../../../src/io/transport/tcp-connections.ts';

/** Each turn accepts one connection, until all have come. Gives the sizes of the batches. */
function runTurns(count: number, turnMs: number): number[] {
  let [nowMs, planned] = [0, [] as (() => void)[]];
  const taken: number[] = [];
  const accept = batchAccepts<number>({ now: () => nowMs, next: (run) => planned.push(run) }, (one) => taken.push(one));
  const sizes: number[] = [];
  for (let turn = 0; turn < count || planned.length > 0; turn += 1) {
    const [before, runs] = [taken.length, planned];
    planned = [];
    if (turn < count) accept(turn);
    for (const run of [...runs, ...planned.splice(0)]) run();
    if (taken.length > before) sizes.push(taken.length - before);
    nowMs += turnMs;
  }
  assert.deepEqual(taken, [...Array.from({ length: count }).keys()]);
  return sizes;
}

describe('batches of accepted connections', () => {
  it('pass on a single connection when no other arrives in a turn', () => assert.deepEqual(runTurns(1, 0), [1]));

  it('have a limit when a fleet connects', () => assert.deepEqual(runTurns(150, 0), [64, 64, 22]));

  it('are small on a node whose turns are long', () => assert.deepEqual(runTurns(6, 30), [3, 3]));
});

describe('a connection that waits for its batch', () => {
  let server: ConnectionServer;
  let client: Socket;
  let remotes: string[];
  let planned: (() => void)[];
  const endTurns = (): void => {
    while (planned.length > 0) planned.shift()?.();
  };
  beforeEach(async () => {
    [remotes, planned] = [[], []];
    const clock = Object.assign(new NodeClock(), { afterTurn: (run: () => void) => void planned.push(run) });
    const connections = new TcpConnections({ clock, isForClients: true });
    server = await connections.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      remotes.push(connection.remote);
      connection.destroy();
    });
    client = connect(server.local);
    await once(client, 'connect');
    while (planned.length === 0) await nextTurn();
  });
  afterEach(() => server.close());

  it('keeps its address if the client resets it', async () => {
    const address = `127.0.0.1:${client.localPort}`;
    await once(client.resetAndDestroy(), 'close');
    endTurns();
    assert.deepEqual(remotes, [address]);
  });

  it('ends if the port is closed', async () => {
    await server.close();
    endTurns();
    await once(client, 'close');
    assert.deepEqual(remotes, []);
  });
});
