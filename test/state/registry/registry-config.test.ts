import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readRegistryConfig, type RegistryOptions } from '../../../src/index.ts';
import { readNamedBlock } from '../../docs/snippets.ts';

async function read(content: string | Uint8Array): Promise<RegistryOptions> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-'));
  const file = join(folder, 'application.yaml');
  writeFileSync(file, content);
  writeFileSync(join(folder, 'pass'), '${A}\n');
  return readRegistryConfig(file, { ZK: 'a:2181,b:2181', EMPTY: '' }).finally(() =>
    rmSync(folder, { recursive: true }),
  );
}

describe('the registry block of an application.yaml', () => {
  it('is read as the reference shows it', async () => {
    for (const type of ['zookeeper', 'etcd', 'mysql', 'postgresql']) {
      assert.equal((await read(readNamedBlock('docs/guide/registry-servers.md', type))).type, type);
    }
  });

  it('preserves a password exactly as written', async () => {
    for (const password of ['123456', '0123', '1e5', '1234567890123456789', 'no']) {
      const options = await read(
        `registry: { type: mysql, mysql: { url: jdbc:mysql://db:3306/shop, password: ${password} } }`,
      );
      assert.deepEqual(options.mysql, { url: 'jdbc:mysql://db:3306/shop', password });
    }
  });

  it("understands Spring's names, durations and variables, also in UTF-16", async () => {
    const text = [
      '\uFEFFversion: @project.version@',
      'registry:',
      '  type: ${TYPE:ZooKeeper}',
      '  zookeeper:',
      '    connect-string: ${ZK}',
      '    session-timeout: 30s',
      '    retry-policy: { max-retries: 5 }',
      '    digest: ~',
      '  mysql: { url: "${UNSET}" }',
      '---',
      'spring: { profiles: test }',
    ].join('\r\n');
    const expected = { type: 'zookeeper', zookeeper: { servers: 'a:2181,b:2181' }, sessionMs: 30_000 };
    assert.deepEqual(await read(Buffer.from(text, 'utf16le')), expected);
  });

  it('accepts every form of a secret', async () => {
    const forms = { '${ZK}': 'a:2181,b:2181', '{ env: ZK }': 'a:2181,b:2181', '!file pass': '${A}' };
    for (const [form, password] of Object.entries(forms)) {
      const options = await read(`registry:\n  mysql:\n    url: mysql://db/shop\n    password: ${form}`);
      assert.equal(options.mysql?.password, password);
    }
  });

  it('reads the placeholders of a password as Spring does', async () => {
    const forms = {
      'a$${ZK}': 'a$a:2181,b:2181',
      '${UNSET:b}': 'b',
      '${ZK:-b}': 'a:2181,b:2181',
      '${EMPTY}': '',
      'a${b c}': 'a${b c}',
    };
    for (const [form, password] of Object.entries(forms)) {
      const options = await read(`registry:\n  mysql:\n    url: mysql://db/shop\n    password: ${form}`);
      assert.equal(options.mysql?.password, password);
    }
    const { mysql } = await read('registry:\n  mysql:\n    url: mysql://db/shop\n    username: ${UNSET:-a}');
    assert.equal(mysql?.username, '-a');
  });

  it('reports what is wrong without revealing a secret', async () => {
    const mysql = 'registry:\n  mysql:\n    url: mysql://db/shop\n';
    const cases = {
      'needs a block': 'server: { port: 1 }',
      'several profiles': `${mysql}---\n${mysql}`,
      'variable PASS': `${mysql}    password: \${PASS}`,
      'password: .*PASS:default': `${mysql}    password: \${PASS:-secret}`,
      'url: .*PASS:default': 'registry:\n  mysql:\n    url: mysql://app:${PASS:-secret}@db/shop',
      tls: `${mysql}  type: mysql\n  tls: { key: secret }`,
      pasword: `${mysql}    pasword: secret`,
      'line 4': `${mysql}    password: *secret`,
      quotes: `${mysql}    password: !secret`,
      'zookeeper.servers': 'registry: { type: zookeeper }',
    };
    for (const [words, text] of Object.entries(cases)) {
      await assert.rejects(read(text), { code: 'invalid-options', message: new RegExp(`^(?!.*secret).*${words}`) });
    }
  });
});
