import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import type { Connection } from 'mysql2/promise';
import { DatabaseSockets } from '../../../src/io/sql/database-sockets.ts';
import { readDatabaseUrl } from '../../../src/io/sql/database-url.ts';
import { connectMysql } from '../../../src/io/sql/mysql-client.ts';

/** Gives up a statement on the connection that was greeted with the number 7. The server lists it under `listedId`. */
async function listKills(listedId: number): Promise<string[]> {
  const server = createServer((socket) => socket.on('error', () => socket.destroy()).write('greeting'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const login = { ...readDatabaseUrl({ url: `mysql://127.0.0.1:${port}/shop` }), tls: undefined };
  const [handle, kills] = [new Socket(), new Array<string>()];
  const client = {
    threadId: 7,
    on: () => client,
    end: () => Promise.resolve(),
    execute: () => new Promise(() => undefined),
    query(statement: string | object) {
      if (typeof statement === 'string') kills.push(statement);
      return Promise.resolve([[{ id: listedId }]]);
    },
  };
  const create = (): Promise<Connection> => Promise.resolve(client as unknown as Connection);
  const own = await connectMysql(create, new DatabaseSockets(handle, login), login, assert.ifError);
  const statement = own.execute('SELECT 1', []);
  const closed = new Promise((resolve) => server.once('connection', () => server.close(resolve)));
  handle.destroy();
  await assert.rejects(statement, /closed/);
  await closed;
  return kills;
}

describe('an abandoned MySQL statement', () => {
  it('is killed with its connection', async () => {
    assert.deepEqual(await listKills(7), ['KILL 7']);
  });

  it('is not killed behind a proxy with its own connection ids, where the id could name another client', async () => {
    assert.deepEqual(await listKills(15_489), []);
  });
});
