import assert from 'node:assert/strict';
import { findMissingStore, startStore } from '../../bench/harness/store-servers.js';
import { eventually } from '../integration/process-fixture.js';
import { codeOf, RealBrokers } from '../integration/real-brokers.js';
import { skipBecause } from './needs.js';

describe('the SQL login of an MQTT broker', function sqlLogin() {
  this.timeout(180_000);
  const real = new RealBrokers();

  for (const [type, name] of [
    ['postgresql', 'postgres'],
    ['mysql', 'shop'],
  ] as const) {
    it(`asks ${type}, and refuses clients while it is down`, async function ask() {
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
      assert.equal(await login("o'hara", 'secret'), 0x88);
    });
  }
});
