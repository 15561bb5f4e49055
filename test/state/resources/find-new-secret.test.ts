import assert from 'node:assert/strict';
import { finishNow } from '../../../src/base/time/slices.ts';
import { loadDocumentKinds } from '../../../src/cli/file-schemas.ts';
import { readSecrets } from '../../../src/state/resources/find-new-secret.ts';
import { listSecrets, plant } from '../../config/declared-secrets.ts';

async function hasSecret(kind: string, source: string): Promise<boolean> {
  const fields = kind === 'config' ? undefined : (await loadDocumentKinds()).get(kind)?.fields;
  const files = { f: { base64: 'AAAA' } };
  const resource = { id: `${kind}/x`, revision: 0, nodes: { tags: {} }, needs: [], source, files, digest: '' };
  return finishNow(readSecrets(resource, fields)).size > 0;
}

describe('the secrets for which a resource needs a data key', () => {
  it('are those in all declared fields, except the public parts of TLS and of tokens @slow', async () => {
    const exempt = new Set<unknown>();
    for (const [kind, { fields }] of await loadDocumentKinds()) {
      for (const path of listSecrets(fields)) {
        for (const value of ['"a PRIVATE KEY"', '!file f']) {
          if (!(await hasSecret(kind, JSON.stringify(plant(path, 1234)).replace('1234', value)))) {
            exempt.add(path.at(-1));
          }
        }
      }
    }
    assert.deepEqual(exempt, new Set(['ca', 'cert', 'crl', 'servername', 'jwksUrl']));
  });

  const cases = [
    ['bridge', 'server: postgres://app:pw@db/shop', true],
    ['bridge', 'server: postgres://app:pw@db/${BRIDGE_DB}', true],
    ['bridge', 'server: postgres://db/shop?password=pw', true],
    ['bridge', 'server: https://chat.test/T1/token', true],
    ['bridge', 'server: [tcp://a:1883, "tcp://ann:pw@b:1883"]', true],
    ['bridge', 'username: a-token', true],
    ['bridge', 'password: a$${B}', true],
    ['bridge', 'server: postgres://app:${BRIDGE_PW}@db/shop', false],
    ['bridge', 'server: postgres://db/shop?sslmode=verify-full', false],
    ['bridge', 'server: [tcp://a:1883, tcp://b:1883]', false],
    ['bridge', 'backupServer: tcp://b:1883', false],
    ['bridge', 'proxy: http://proxy:3128', false],
    ['bridge', '{ username: app, password: { env: BRIDGE_PW } }', false],
    ['bridge', 'headers: { Content-Type: text/csv, Authorization: "Token ${BRIDGE_T}" }', false],
    ['rule', 'http: { url: "https://erp.test/a?token=${RULE_T}&key={device}" }', false],
    ['rule', 'map: { token: value.token }', false],
    ['listener', 'tls: { key: /etc/ssl/server.key }', false],
    ['config', 'value: { db: { password: pw } }', true],
    ['config', 'value: mysql://app:pw@db', true],
    ['config', 'value: { key: customerId, tokensMax: 5, auth: { realm: shop } }', false],
  ] as const;
  for (const [kind, source, isSecret] of cases) {
    it(`${isSecret ? 'include' : 'do not include'} ${source} in a ${kind}`, async () => {
      assert.equal(await hasSecret(kind, source), isSecret);
    });
  }
});
