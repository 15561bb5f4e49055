import assert from 'node:assert/strict';
import { textToBytes } from '../../../../src/base/text.ts';
import type { LoginDeps } from '../../../../src/features/broker/logins/login-deps.ts';
import { createTokenLogin } from '../../../../src/features/broker/logins/token-login.ts';
import { limitGuesses } from '../../../../src/features/devices/api/limit-guesses.ts';
import { RecordIndex } from '../../../../src/features/devices/directory/record-index.ts';
import { guessesOf } from '../../../../src/host/node-guesses.ts';
import { startFleet } from './fleet-fixture.ts';

describe('token logins', () => {
  const find = Reflect.get(RecordIndex.prototype, 'find');
  afterEach(() => void (RecordIndex.prototype.find = find));

  it('share their queries to the nodes if wrong tokens arrive together or repeatedly', async () => {
    const { cluster, node, devices } = await startFleet();
    await cluster.settle(devices.put('p/a', { secrets: { accessToken: 'right' } }));
    const authenticate = limitGuesses(guessesOf(node), 'devices', (attempt) => devices.authenticate(attempt));
    const logIn = async (token: string, remote = '10.0.0.1:1'): Promise<string> => {
      const attempt = { clientId: remote, remote, user: undefined, certificate: undefined, isToken: true };
      const answer = await authenticate({ ...attempt, password: textToBytes(token) });
      return answer.kind === 'admitted' ? `${answer.user}` : answer.reason;
    };
    assert.equal(await cluster.settle(logIn('right', '10.0.0.2:1')), 'p/a');
    let questions = 0;
    RecordIndex.prototype.find = function count(keys) {
      questions += 1;
      return find.call(this, keys);
    };
    const answers = Array.from({ length: 300 }, (_, index) => logIn(`guess ${index}`));
    const [right, ...wrong] = await cluster.settle(Promise.all([logIn('right', '10.0.0.2:1'), ...answers]));
    assert.deepEqual([right, wrong.filter((answer) => answer === 'bad-credentials').length], ['p/a', 20]);
    const repeated: Promise<string>[] = [];
    for (let ms = 0; ms < 1000; ms += 5) {
      // A new token from the same address would be held back before it causes a question.
      repeated.push(logIn('guess 0'), logIn(`another guess ${ms}`, `10.0.1.${ms / 5}:1`));
      await cluster.pass(5);
    }
    assert.deepEqual(new Set(await cluster.settle(Promise.all(repeated))), new Set(['bad-credentials']));
    assert.ok(questions <= 3 * 30, `${questions} questions at three nodes`);
  });

  it('are rate-limited for a client with a certificate too, which then falls through to the next login', async () => {
    const { cluster, node, devices } = await startFleet();
    await cluster.settle(devices.put('p/a', { secrets: { accessToken: 'right' } }));
    const login = createTokenLogin({ node } as unknown as LoginDeps, ['thingsboard']);
    const logIn = async (user: string, name: string): Promise<string> => {
      const certificate = { authorized: true, names: [name] };
      const attempt = { clientId: user, remote: '10.0.0.1:1', user, password: undefined, certificate };
      return (await cluster.settle(Promise.resolve(login(attempt)))).kind;
    };
    for (let count = 0; count < 25; count += 1) assert.equal(await logIn(`guess ${count}`, 'one'), 'next');
    assert.deepEqual([await logIn('right', 'one'), await logIn('right', 'other')], ['next', 'admitted']);
  });
});
