import assert from 'node:assert/strict';
import { hashSync } from 'bcryptjs';
import { must } from '../../../../src/base/assert.ts';
import { textToBytes } from '../../../../src/base/text.ts';
import { findPasswordCheck } from '../../../../src/features/broker/logins/password-hashes.ts';

describe('a bcrypt hash', () => {
  const check = async (hash: string, password: string): Promise<boolean> =>
    must(findPasswordCheck(hash), 'a check')(textToBytes(password));

  it('admits a user while a client repeats a wrong password, and keeps the results of different users apart', async () => {
    const [anna, ben] = [hashSync('of anna', 4), hashSync('of ben', 4)];
    const repeated = Array.from({ length: 200 }, () => check(anna, 'of ben'));
    const answers = await Promise.all([...repeated, check(ben, 'of ben'), check(anna, 'of anna')]);
    assert.deepEqual(answers, [...repeated.map(() => false), true, true]);
  });
});
