import assert from 'node:assert/strict';
import { isPasswordHash, Passwords } from '../../../src/cluster/access/passwords.ts';
import type { Scrypt } from '../../../src/base/secrets.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { nodeScrypt } from '../../../src/io/nodejs/node-scrypt.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';

const secrets = new NodeSecrets();
const right = textToBytes('correct horse');

/** The checks of a node that has not made the hash, with a cheap scrypt that counts. */
async function setUp() {
  const count = { calls: 0, running: 0, most: 0 };
  const scrypt: Scrypt = async (password, salt, cost) => {
    count.calls += 1;
    count.running += 1;
    count.most = Math.max(count.most, count.running);
    const hash = await nodeScrypt(password, salt, { ...cost, ln: 4 });
    count.running -= 1;
    return hash;
  };
  const hash = await new Passwords(secrets, scrypt).hash('correct horse');
  count.calls = 0;
  return { hash, count, passwords: new Passwords(secrets, scrypt) };
}

describe('the password check for accounts', () => {
  it('runs scrypt once for 15,000 devices that share a login, and not at all for later guesses', async () => {
    const { hash, count, passwords } = await setUp();
    const answers = await Promise.all(Array.from({ length: 15_000 }, () => passwords.check(hash, right)));
    assert.deepEqual(new Set(answers), new Set([true]));
    assert.equal(await passwords.check(hash, textToBytes('another horse')), false);
    assert.equal(count.calls, 1);
  });

  it('checks one password at a time, queues at most ten per account, and caches wrong ones', async () => {
    const { hash, count, passwords } = await setUp();
    const guesses = Array.from({ length: 10 }, (_, at) => passwords.check(hash, textToBytes(`guess ${at}`)));
    await assert.rejects(passwords.check(hash, right), { code: 'overloaded' });
    assert.deepEqual(new Set(await Promise.all(guesses)), new Set([false]));
    assert.equal(await passwords.check(hash, textToBytes('guess 3')), false);
    assert.deepEqual([count.calls, count.most], [10, 1]);
    assert.equal(await passwords.check(hash, right), true);
  });

  it('lets others log in after one check for a tenant whose queue is full', async () => {
    const { hash, count, passwords } = await setUp();
    const hashOf = (at: number): string => hash.replace(/.{3}$/, String(at).padStart(3, '0'));
    const flood = Array.from({ length: 100 }, (_, at) => passwords.check(hashOf(at), right, 'acme'));
    const hashes = Array.from({ length: 20 }, () => passwords.hash('a new password', 'acme'));
    await assert.rejects(passwords.check(hashOf(100), right, 'acme'), { code: 'overloaded' });
    const others = [passwords.check(hashOf(101), right, 'beta'), passwords.check(hash, right)];
    assert.deepEqual(await Promise.all(others), [false, true]);
    assert.ok(count.calls <= 4, `${count.calls} calls`);
    await Promise.all([...flood, ...hashes]);
    assert.deepEqual([count.calls, count.most], [122, 1]);
  });

  it('accepts neither the hash nor a padded password as the password', async () => {
    const { hash, passwords } = await setUp();
    assert.equal(await passwords.check(hash, textToBytes(hash)), false);
    assert.equal(await passwords.check(hash, textToBytes('correct horse\0')), false);
    assert.equal(await passwords.check('correct horse', right), true);
    assert.equal(isPasswordHash(hash.replace('ln=15', 'ln=30')), false);
  });
});
