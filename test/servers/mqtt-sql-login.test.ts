import assert from 'node:assert/strict';
import { chmodSync } from 'node:fs';
import { dirname } from 'node:path';
import { findMissingStore, startStore } from '../../bench/harness/store-servers.ts';
import type { ClientTls } from '../../src/io/tls/tls-options.ts';
import { eventually } from '../integration/process-fixture.ts';
import { codeOf, RealBrokers } from '../integration/real-brokers.ts';
import { tlsFile } from '../integration/transport-fixture.ts';
import { skipBecause } from './needs.ts';

describe('the SQL login of an MQTT broker', function sqlLogin() {
  this.timeout(180_000);
  const real = new RealBrokers();

  for (const [type, name] of [
    ['postgresql', 'postgres'],
    ['mysql', 'shop'],
  ] as const) {
    it(`queries ${type}, and rejects clients while it is down`, async function ask() {
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
      const [server] = await startStore(type);
      assert.ok(server !== undefined);
      real.onEnd(() => server.remove());
      const database = `${type}://shop:123456@127.0.0.1:${server.port}/${name}`;
      const query = `SELECT * FROM (SELECT 'o''hara' AS username, md5('secret') AS password_hash) users WHERE username = \${username}`;
      const { url } = await real.start({ logins: [{ kind: 'sql', database, query, hash: 'md5' }] });
      const login = (username: string, password: string): Promise<unknown> =>
        codeOf(real.connect(url, { username, password }));
      await eventually('the database answers', async () => (await login("o'hara", 'secret')) === 0, 90_000);
      assert.deepEqual([await login("o'hara", 'wrong'), await login('ben', 'secret')], [0x86, 0x86]);
      await server.kill();
      assert.equal(await login("o'hara", 'secret'), 'failed');
    });

    it(`verifies the certificate of ${type} as its address or the tls option specifies`, async function check() {
      const missing = findMissingStore(type);
      if (missing !== undefined) skipBecause(this, missing);
      const [server] = await startStore(type);
      assert.ok(server !== undefined);
      real.onEnd(() => server.remove());
      const copy = (file: string): string => real.file(file, tlsFile(file));
      const [cert, key, ca] = [copy('node-b.pem'), copy('node-b-key.pem'), copy('cluster-ca.pem')];
      // PostgreSQL does not run as root, and refuses a key that others can read.
      chmodSync(dirname(key), 0o755);
      chmodSync(key, process.getuid?.() === 0 ? 0o640 : 0o600);
      const address = `${type}://shop:123456@127.0.0.1:${server.port}/${name}`;
      const logsIn = async (database: string, where: string, tls?: ClientTls): Promise<boolean> => {
        const query = `SELECT 'p' AS password_hash FROM (SELECT 1) one WHERE ${where}`;
        const { url, node } = await real.start({
          logins: [{ kind: 'sql', database, query, hash: 'plain', ...(tls && { tls }) }],
        });
        const code = await codeOf(real.connect(url, { username: 'u', password: 'p' }));
        await node.stop();
        return code === 0;
      };
      await eventually('the database is set up', () => logsIn(address, 'TRUE'), 90_000);
      await server.kill();
      server.start(
        type === 'mysql'
          ? [`--ssl-cert=${cert}`, `--ssl-key=${key}`]
          : ['--ssl=on', `--ssl_cert_file=${cert}`, `--ssl_key_file=${key}`],
      );
      const isSecure =
        type === 'mysql'
          ? "(SELECT variable_value FROM information_schema.session_status WHERE variable_name = 'Ssl_cipher') <> ''"
          : '(SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid())';
      await eventually('the database has TLS', () => logsIn(`jdbc:${address}?sslmode=no-verify`, isSecure), 90_000);
      const cases: readonly (readonly [database: string, admits: boolean, tls?: ClientTls])[] = [
        [address, true],
        [`${address}?sslmode=disable`, false],
        [`${address}?sslmode=no-verify`, true],
        [`jdbc:${address}?sslmode=verify-ca&sslrootcert=${ca}`, true],
        [`jdbc:${address}?sslmode=require&sslrootcert=${copy('stranger-ca.pem')}`, false],
        [`${address}?sslmode=verify-full&sslrootcert=${ca}`, false],
        [address, true, { ca, servername: 'b.example' }],
        [address, false, { ca, servername: 'other.example' }],
        [address, false, { servername: 'b.example' }],
      ];
      for (const [database, admits, tls] of cases) {
        assert.equal(await logsIn(database, isSecure, tls), admits, `${database} ${JSON.stringify(tls)}`);
      }
    });
  }
});
