import { Socket } from 'node:net';
import type { StoreType } from '../../bench/harness/store-servers.ts';
import { ServerList } from '../../src/state/registry/external/server-list.ts';
import { loadMysql, loadPostgresql } from '../../src/state/registry/external/sql/dialects.ts';
import { ZookeeperClient } from '../../src/state/registry/external/zookeeper/zookeeper-client.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';

/** Writes the key `/a/b` with the value `one` into the namespace `old`, in format 1. Never change what it writes. */
export async function writeFormat1(type: StoreType, port: number): Promise<void> {
  if (type === 'zookeeper') {
    await writeZnodes(port);
    return;
  }
  if (type !== 'etcd') {
    await writeTables(type, port);
    return;
  }
  const body = JSON.stringify({ key: btoa('/old/a/b'), value: btoa('one') });
  await fetch(`http://127.0.0.1:${port}/v3/kv/put`, { method: 'POST', body });
}

async function writeZnodes(port: number): Promise<void> {
  const servers = new ServerList({ servers: '127.0.0.1' }, port);
  const client = new ZookeeperClient({
    clock: new NodeClock(),
    servers,
    login: undefined,
    sessionMs: 60_000,
    onWatch: () => undefined,
  });
  const entry = '"path":"/a/b","value":"one","revision":1,"created":1';
  const znodes = {
    ...Object.fromEntries(['', '/keys', '/keys/a', '/changes', '/sessions'].map((path) => [path, ''])),
    '/head': '{"format":1,"transactions":1,"revision":1}',
    '/keys/a/b': `{${entry}}`,
    '/changes/1': `[{"revision":1,"changes":[{"type":"put",${entry}}]}]`,
  };
  for (const [path, text] of Object.entries(znodes)) await client.call(client.createOperation(`/old${path}`, text));
  client.close();
}

async function writeTables(type: 'mysql' | 'postgresql', port: number): Promise<void> {
  const [load, database, text, bytes] =
    type === 'mysql'
      ? [loadMysql, 'shop', 'VARBINARY(700)', 'MEDIUMBLOB']
      : [loadPostgresql, 'postgres', 'TEXT COLLATE "C"', 'BYTEA'];
  const socket = new Socket();
  const query = await (
    await load()
  ).connect(
    {
      host: '127.0.0.1',
      port,
      database,
      user: 'shop',
      password: '123456',
      schema: undefined,
      tls: undefined,
      optionalTls: undefined,
      mayRequestPublicKey: false,
      verifiesHostName: true,
    },
    socket,
  );
  for (const table of ['old_keys', 'old_changes']) {
    await query(
      `CREATE TABLE ${table} (revision BIGINT, path ${text}, value ${bytes}, created BIGINT, session_id ${text})`,
    );
    await query(`INSERT INTO ${table} VALUES (1, '/a/b', 'one', 1, NULL)`);
  }
  await query(`CREATE TABLE old_sessions (id ${text}, node ${text}, session_ms INT, expires_ms BIGINT)`);
  await query('CREATE TABLE old_head (id INT, format INT, revision BIGINT)');
  await query('INSERT INTO old_head VALUES (1, 1, 1)');
  socket.destroy();
}
