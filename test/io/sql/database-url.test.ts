import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { type DatabaseAddress, readDatabaseUrl, readPoolUrl } from '../../../src/io/sql/database-url.ts';

describe('the URL of a database', () => {
  it('is parsed in JDBC format', () => {
    const url = 'jdbc:mysql://[::1]:3307/shop?useUnicode=true&useSSL=false&serverTimezone=GMT%2B8&user=ada';
    const expected = {
      host: '::1',
      port: 3307,
      database: 'shop',
      user: 'ada',
      password: '123456',
      schema: undefined,
      tls: false,
      optionalTls: undefined,
      mayRequestPublicKey: false,
      verifiesHostName: true,
      unused: [],
    };
    assert.deepEqual(readDatabaseUrl({ url, password: 123_456 }), expected);
  });

  it('keeps any encoded password', async () => {
    const property = fc.property(fc.string({ unit: 'grapheme' }), (password) => {
      assert.equal(
        readDatabaseUrl({ url: `postgres://ada:${encodeURIComponent(password)}@db/shop` }).password,
        password,
      );
    });
    await fc.assert(property, { seed: 1 });
  });

  it('enables TLS when its parameters request it', () => {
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
    const checks = queries.map((query) => describeTls(readDatabaseUrl({ url: `mysql://db/shop?${query}` })));
    assert.deepEqual(checks, ['none', 'full', 'full', 'full', 'full', 'full', 'full', 'full', 'full']);
  });

  it('names certificate files as the PostgreSQL and MySQL clients do', () => {
    const query = 'sslmode=verify-full&sslrootcert=/ca&sslcert=/cert&sslkey=/key&sslpassword=x&sslcrl=/crl';
    const files = { ca: '/ca', cert: '/cert', key: '/key', passphrase: 'x', crl: '/crl' };
    assert.deepEqual(readDatabaseUrl({ url: `postgres://db/shop?${query}` }).tls, files);
    const modes = {
      'sslrootcert=/ca': 'full',
      'sslmode=require&sslrootcert=/ca': 'authority',
      'ssl-mode=VERIFY_CA&ssl-ca=/ca': 'authority',
      'sslmode=verify-ca': 'full',
      'sslmode=require&sslrootcert=system': 'full',
      'sslmode=disable&sslrootcert=/ca': 'none',
      'sslmode=prefer': 'prefer',
      'sslMode=PREFERRED': 'prefer',
      'sslmode=allow': 'allow',
      'user=ada': 'prefer',
      'sslaccept=strict': 'full',
    };
    for (const [one, mode] of Object.entries(modes)) {
      assert.equal(describeTls(readDatabaseUrl({ url: `postgres://db/shop?${one}` })), mode, one);
    }
  });

  it('is overridden by the tls option, which verifies the certificate by default', () => {
    const url = 'mysql://db/shop?sslmode=require&ssl-ca=/ca&ssl-cert=/cert';
    assert.equal(describeTls(readDatabaseUrl({ url, tls: {} })), 'full');
    assert.equal(describeTls(readDatabaseUrl({ url: 'mysql://db/shop?useSSL=false', tls: {} })), 'full');
    const tls = { ca: '/own', verify: false };
    assert.deepEqual(readDatabaseUrl({ url, tls }).tls, { ...tls, cert: '/cert' });
  });

  it('reports each TLS parameter that has no effect', () => {
    const url =
      'jdbc:mysql://db/shop?useSSL=true&trustCertificateKeyStoreUrl=file:x&enabledTLSProtocols=1&useUnicode=true';
    assert.deepEqual(readDatabaseUrl({ url }).unused, ['trustCertificateKeyStoreUrl', 'enabledTLSProtocols']);
  });

  it('reports other security parameters that have no effect, and files that sslmode=prefer does not use', () => {
    const unused = {
      'useSSL=false&allowPublicKeyRetrieval=true&enabledTLSProtocols=1': [],
      'useSSL=false&serverRSAPublicKeyFile=/key': ['serverRSAPublicKeyFile'],
      'gssencmode=require&require_auth=md5&requirepeer=x': ['gssencmode', 'require_auth', 'requirepeer'],
      'sslmode=prefer&sslrootcert=/ca': ['sslrootcert'],
    };
    for (const [query, names] of Object.entries(unused)) {
      assert.deepEqual(readDatabaseUrl({ url: `mysql://db/shop?${query}` }).unused, names, query);
    }
    assert.deepEqual(readPoolUrl('postgres://db/shop?sslmode=prefer&sslrootcert=/ca', undefined).unused, []);
  });

  it('supports in a pool the modes that pg documents', () => {
    const modes = {
      'sslmode=disable': 'none',
      'sslmode=no-verify': 'encrypt',
      'ssl=no-verify': 'encrypt',
      'sslmode=prefer': 'full',
      'sslmode=require': 'full',
      'sslmode=verify-ca&sslrootcert=/ca': 'full',
      'sslmode=PREFERRED': 'full',
      'sslmode=required': 'full',
      'uselibpqcompat=true&sslmode=allow': 'full',
      'uselibpqcompat=true&sslmode=prefer': 'encrypt',
      'uselibpqcompat=true&sslmode=require': 'full',
      'uselibpqcompat=true&sslmode=require&sslrootcert=/ca': 'authority',
      'uselibpqcompat=true&sslmode=verify-full': 'full',
    };
    for (const [query, mode] of Object.entries(modes)) {
      assert.equal(describeTls(readPoolUrl(`postgres://db/shop?${query}`, undefined)), mode, query);
    }
  });

  it('allows MySQL public key retrieval only if explicitly enabled', () => {
    const allowed = ['true', 'TRUE', '1', 'yes', '', 'never', 'flase', 'false'].filter(
      (word) => readDatabaseUrl({ url: `mysql://db/shop?allowPublicKeyRetrieval=${word}` }).mayRequestPublicKey,
    );
    assert.deepEqual(allowed, ['true', 'TRUE', '1', 'yes']);
  });

  it('does not replace a given MySQL public key with unverified TLS', () => {
    assert.equal(describeTls(readPoolUrl('mysql://db/shop?serverPublicKey=x', undefined)), 'none');
    assert.equal(describeTls(readPoolUrl('mysql://db/shop?serverPublicKey=x&ssl=true', undefined)), 'full');
  });

  it('passes the other parameters of a pool to its driver, unless they are for JDBC', () => {
    const query = 'db/shop?useSSL=true&connectionLimit=3';
    assert.equal(readPoolUrl(`mysql://${query}`, undefined).driverUrl, 'mysql://db/shop?connectionLimit=3');
    assert.equal(readPoolUrl(`jdbc:mysql://${query}`, undefined).driverUrl, undefined);
    assert.equal(readPoolUrl('postgres:///shop?host=/run/postgresql', undefined).host, '/run/postgresql');
  });

  it('is never shown in an error', () => {
    for (const url of ['mysql://a:secret@db', 'mysql://a:secret@one,two/shop', 'mysql://a:secret%@db/shop', 'secret']) {
      assert.throws(() => readDatabaseUrl({ url }), { code: 'invalid-options', message: /^(?!.*secret)/ });
    }
  });
});

function describeTls({ tls, optionalTls, verifiesHostName: checksName }: DatabaseAddress): string {
  if (optionalTls !== undefined) return optionalTls;
  if (tls === undefined || tls === false) return 'none';
  if (tls.verify === false) return 'encrypt';
  return checksName ? 'full' : 'authority';
}
