import assert from 'node:assert/strict';
import { createCipheriv, createHash, createHmac } from 'node:crypto';
import { silentLogger } from '../../../src/base/logger.ts';
import { DataKeys } from '../../../src/host/data-keys.ts';
import { NodeCipher } from '../../../src/io/nodejs/node-cipher.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import { createOptionSources } from '../../../src/node/node-environment.ts';
import { type NodeOptions, resolveNodeOptions } from '../../../src/node/options/node-options.ts';

const [key, earlier] = ['SECRET key, which has 32 characters', 'SECRET earlier key with 32 characters'];

function keysOf(options: NodeOptions, file = ''): readonly Uint8Array[] {
  return resolveNodeOptions({ name: 'a', ...options }, { ...createOptionSources(), readText: () => file }).dataKeys;
}

describe('the options for the data key', () => {
  it('yield the same keys from strings and from a file', () => {
    const fromFile = keysOf({ data: '/srv/data', dataKeyFile: '/srv/data.key' }, `${key}\r\n${earlier}\n\n`);
    assert.equal(fromFile.length, 2);
    assert.deepEqual(fromFile, keysOf({ dataKey: key, earlierDataKeys: [earlier] }));
  });

  it('refuse a weak or misplaced key, and do not show it', () => {
    const wrong = (options: NodeOptions, why: RegExp, file = key): void =>
      assert.throws(
        () => keysOf(options, file),
        ({ message }: Error) => why.test(message) && !message.includes('SECRET'),
      );
    wrong({ dataKey: 'SECRET' }, /dataKey.*32/);
    wrong({ dataKeyFile: 'key' }, /at least 32/, 'SECRET');
    wrong({ dataKeyFile: 'key' }, /at least 32/, '');
    wrong({ data: '/srv/data', dataKeyFile: '/srv/data/..key' }, /outside the data directory/);
    wrong({ dataKey: key, dataKeyFile: 'key' }, /only one/);
    wrong({ earlierDataKeys: [earlier] }, /needs the option dataKey/);
  });

  it('decrypt a value in the documented format, and only at its own location', () => {
    const derive = (use: string): Buffer =>
      createHmac('sha256', createHash('sha256').update(key).digest()).update(`scalebus data key 1 ${use}`).digest();
    const nonce = Buffer.alloc(12, 7);
    const cipher = createCipheriv('aes-256-gcm', derive('cipher'), nonce).setAAD(Buffer.from('here'));
    const bytes = Buffer.concat([nonce, cipher.update('grün'), cipher.final(), cipher.getAuthTag()]);
    const sealed = `${derive('id').toString('hex', 0, 4)}:${bytes.toString('base64')}`;
    const parts = { secrets: new NodeSecrets(), cipher: new NodeCipher(), logger: silentLogger };
    const concerns = { raise: () => () => undefined };
    const keys = new DataKeys({ ...parts, nodeName: 'a', health: concerns }, keysOf({ dataKey: key }));
    assert.equal(keys.open(sealed, 'here'), 'grün');
    assert.throws(() => keys.open(sealed, 'there'), { code: 'damaged' });
  });
});
