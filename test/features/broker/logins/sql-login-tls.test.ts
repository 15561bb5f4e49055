import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import type { SqlLogin } from '../../../../src/features/broker/logins/login-options.ts';
import { codeOf, RealBrokers } from '../../../integration/real-brokers.ts';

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

describe('the SQL login of a broker', () => {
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

  /** The refusal of a login whose database fails takes a second, so the cases of a test run side by side. */
  async function assertTls(addresses: readonly string[]): Promise<void> {
    const answers = await Promise.all(addresses.map(async (address) => [address, await asksForTls(address)]));
    assert.deepEqual(
      answers,
      addresses.map((address) => [address, true]),
    );
  }

  for (const scheme of ['mysql', 'postgres']) {
    const address = `${scheme}://u:p@127.0.0.1:PORT/users`;

    it(`uses TLS for ${scheme} with each parameter that requests it`, async () => {
      const queries = ['sslmode=require', 'ssl-mode=REQUIRED', 'sslMode=VERIFY_IDENTITY', 'useSSL=true', 'ssl=true'];
      await assertTls(queries.map((query) => `${address}?${query}`));
    });

    it(`uses TLS for ${scheme} with the option tls and by default, and none if it is turned off @slow`, async () => {
      const answers = [asksForTls(address, { tls: {} }), asksForTls(address), asksForTls(`${address}?sslmode=disable`)];
      assert.deepEqual(await Promise.all(answers), [true, true, false]);
    });
  }

  it('accepts JDBC and MariaDB URLs @slow', async () => {
    await assertTls([
      'jdbc:mysql://127.0.0.1:PORT/users?user=u&useSSL=true&useUnicode=true',
      'jdbc:postgresql://127.0.0.1:PORT/users?user=u&sslmode=require',
      'mariadb://u:p@127.0.0.1:PORT/users',
    ]);
  });

  it('passes driver-specific parameters through @slow', async () => {
    await assertTls([
      'mysql://u:p@127.0.0.1:PORT/users?ssl={"rejectUnauthorized":false}',
      'postgres://u:p@127.0.0.1:PORT/users?sslmode=prefer',
      'postgres:///users?host=127.0.0.1&port=PORT&user=u',
    ]);
  });
});
