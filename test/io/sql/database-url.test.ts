import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readDatabaseUrl } from '../../../src/io/sql/database-url.js';

describe('the URL of a database', () => {
  it('is read as Java applications write it', () => {
    const url = 'jdbc:mysql://[::1]:3307/shop?useUnicode=true&useSSL=false&serverTimezone=GMT%2B8&user=ada';
    const expected = { host: '::1', port: 3307, database: 'shop', user: 'ada', password: '123456', schema: undefined };
    assert.deepEqual(readDatabaseUrl({ url, password: 123_456 }), expected);
  });

  it('keeps any encoded password', () => {
    const property = fc.property(fc.string({ unit: 'grapheme' }), (password) => {
      assert.equal(
        readDatabaseUrl({ url: `postgres://ada:${encodeURIComponent(password)}@db/shop` }).password,
        password,
      );
    });
    fc.assert(property, { seed: 1 });
  });

  it('turns TLS on when it asks for it', () => {
    const queries = [
      'sslmode=disable',
      'sslMode=REQUIRED',
      'useSSL=true',
      'sslmode=verify-full',
      'ssl=true',
      'sslmode=typo',
      'ssl-mode=REQUIRED',
      'ssl=1',
      'tls',
    ];
    const checks = queries.map((query) => readDatabaseUrl({ url: `mysql://db/shop?${query}` }).ssl?.rejectUnauthorized);
    assert.deepEqual(checks, [undefined, false, false, true, true, true, false, true, true]);
  });

  it('is never shown in an error', () => {
    for (const url of ['mysql://a:secret@db', 'mysql://a:secret@one,two/shop', 'mysql://a:secret%@db/shop', 'secret']) {
      assert.throws(() => readDatabaseUrl({ url }), { code: 'invalid-options', message: /^(?!.*secret)/ });
    }
  });
});
