import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import type { SqlLogin } from '../../../../src/features/broker/logins/login-options.js';
import { codeOf, RealBrokers } from '../../../integration/real-brokers.js';

/** The greeting of a MySQL server that offers every capability, and so also TLS. */
const mysqlGreeting = ((): Buffer => {
  const capabilities = Buffer.from([0xff, 0xff, 45, 2, 0, 0x08, 0, 21, ...new Uint8Array(10)]);
  const parts = [
    Buffer.from('\n8.4.0\0\0\0\0\0saltsalt\0'),
    capabilities,
    Buffer.from('saltsaltsalt\0mysql_native_password\0'),
  ];
  const body = Buffer.concat(parts);
  return Buffer.concat([Buffer.from([body.length, 0, 0, 0]), body]);
})();

describe('the SQL login of a broker', function sqlLogin() {
  this.timeout(30_000);
  const real = new RealBrokers();

  /** Says whether the first packet to the database asks for TLS. `PORT` in the address stands for its port. */
  async function asksForTls(address: string, more: Partial<SqlLogin> = {}): Promise<boolean | undefined> {
    const isMysql = !address.includes('postgres');
    let asks: boolean | undefined;
    const server = createServer((socket) => {
      if (isMysql) socket.write(mysqlGreeting);
      socket.once('data', (packet: Buffer) => {
        asks ??= isMysql ? (packet.readUInt32LE(4) & 0x800) !== 0 : packet.readUInt32BE(4) === 80_877_103;
        socket.destroy();
      });
    }).listen(0, '127.0.0.1');
    real.onEnd(() => server.close());
    await once(server, 'listening');
    const database = address.replace('PORT', String((server.address() as AddressInfo).port));
    const { url } = await real.start({ logins: [{ kind: 'sql', database, query: 'SELECT 1', ...more }] });
    assert.notEqual(await codeOf(real.connect(url, { username: 'anna', password: 'x' })), 0);
    return asks;
  }

  for (const scheme of ['mysql', 'postgres']) {
    for (const query of [
      'sslmode=require',
      'ssl-mode=REQUIRED',
      'sslMode=VERIFY_IDENTITY',
      'useSSL=true',
      'ssl=true',
    ]) {
      it(`uses TLS for ${scheme} with ${query}`, async () => {
        assert.equal(await asksForTls(`${scheme}://u:p@127.0.0.1:PORT/users?${query}`), true);
      });
    }

    it(`uses TLS for ${scheme} with the option tls and by default, and none if it is turned off`, async () => {
      assert.equal(await asksForTls(`${scheme}://u:p@127.0.0.1:PORT/users`, { tls: {} }), true);
      assert.equal(await asksForTls(`${scheme}://u:p@127.0.0.1:PORT/users`), true);
      assert.equal(await asksForTls(`${scheme}://u:p@127.0.0.1:PORT/users?sslmode=disable`), false);
    });
  }

  it('takes the addresses of Java applications and of MariaDB', async () => {
    assert.equal(await asksForTls('jdbc:mysql://127.0.0.1:PORT/users?user=u&useSSL=true&useUnicode=true'), true);
    assert.equal(await asksForTls('jdbc:postgresql://127.0.0.1:PORT/users?user=u&sslmode=require'), true);
    assert.equal(await asksForTls('mariadb://u:p@127.0.0.1:PORT/users'), true);
  });

  it('keeps what only its drivers read', async () => {
    assert.equal(await asksForTls('mysql://u:p@127.0.0.1:PORT/users?ssl={"rejectUnauthorized":false}'), true);
    assert.equal(await asksForTls('postgres://u:p@127.0.0.1:PORT/users?sslmode=prefer'), true);
    assert.equal(await asksForTls('postgres:///users?host=127.0.0.1&port=PORT&user=u'), true);
  });
});
