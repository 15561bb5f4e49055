import assert from 'node:assert/strict';
import { GuessLimit, type LoginAttempt, type RefusedLogin } from '../../../src/cluster/access/guess-limit.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { textToBytes } from '../../../src/base/text.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function create() {
  const clock = new Simulator({ seed: 1 });
  const limit = new GuessLimit({ clock, random: clock.random, logger: silentLogger, metrics: noMetrics });
  const audit: RefusedLogin[] = [];
  limit.listen((refused) => audit.push(refused));
  const logIn = (secret: string, more: Partial<LoginAttempt> = {}): 'in' | 'wrong' | 'held' => {
    const login = {
      way: 'mqtt',
      remote: '10.0.0.1:1',
      account: 'fleet',
      secret: textToBytes(secret),
      ...more,
    } as const;
    if (!limit.allows(login)) return 'held';
    limit.recordResult(login, secret === 'right');
    return secret === 'right' ? 'in' : 'wrong';
  };
  /** Returns how many of the guesses were checked. */
  const guess = (count: number, more: (index: number) => Partial<LoginAttempt> = () => ({})): number =>
    Array.from({ length: count }, (_, index) => logIn(`guess ${index}`, more(index))).filter((one) => one === 'wrong')
      .length;
  return { clock, limit, audit, logIn, guess };
}

describe('the limit on failed logins', () => {
  it('checks 20 guesses per minute, regardless of client id, port, spelling and protocol, and audits them', async () => {
    const { clock, audit, logIn, guess } = create();
    const vary = (index: number): Partial<LoginAttempt> => ({
      client: `c${index}`,
      remote: `[2001:db8::${index}]:${index}`,
      ...(index % 2 === 1 && { way: 'devices', account: 'Fleet ' }),
    });
    assert.equal(guess(300, vary), 20);
    assert.deepEqual([logIn('right', vary(0)), logIn('right')], ['held', 'in']);
    assert.deepEqual(audit[0], { way: 'mqtt', user: 'fleet', from: '2001:db8::0', result: 'unauthorized' });
    assert.deepEqual([audit.length, audit.at(-1)?.result], [21, 'overloaded']);
    await clock.runAsync(60_000);
    assert.equal(logIn('right', vary(0)), 'in');
  });

  it('withholds the results of concurrent guesses', async () => {
    const { limit } = create();
    const verdicts = { isSecretCorrect: (answer: string) => answer === 'in', held: () => 'held' };
    const login = { way: 'console', remote: '10.0.0.1', account: 'anna' } as const;
    const all = Array.from({ length: 30 }, (_, index) =>
      limit.guard(login, async () => (index === 29 ? 'in' : 'no'), verdicts),
    );
    assert.equal((await Promise.all(all)).at(-1), 'held');
  });

  it('admits a fleet while some of its devices have an old password, or one has a wrong signature', async () => {
    const { clock, logIn } = create();
    for (let second = 0; second < 180; second += 1) {
      assert.equal(logIn('old', { client: `old${second}` }), 'wrong');
      assert.notEqual(logIn(`signature ${second}`, { client: 'broken' }), 'in');
      assert.equal(logIn('right', { client: `c${second}` }), 'in');
      await clock.runAsync(1000);
    }
  });

  it('admits a fleet at one address where many devices keep retrying their own old tokens', async () => {
    const { clock, logIn, guess } = create();
    const tokens = { way: 'devices', account: '' } as const;
    for (let minute = 0; minute < 3; minute += 1) {
      guess(50, () => tokens);
      await clock.runAsync(60_000);
    }
    assert.deepEqual([guess(50, () => tokens), logIn('right', tokens)], [50, 'in']);
  });

  it('admits known clients while someone at their address guesses their password', () => {
    const { logIn, guess } = create();
    logIn('right', { client: 'boiler' });
    guess(100);
    assert.deepEqual([logIn('right', { client: 'boiler' }), logIn('right', { client: 'new' })], ['in', 'held']);
    assert.equal(
      guess(100, () => ({ client: 'boiler' })),
      20 + 5,
      'the 20 repeated guesses, and 5 new ones',
    );
  });

  it('allows fewer attempts from an address that guesses many names, but admits its other users', () => {
    const { logIn, guess, audit } = create();
    guess(1000, (index) => ({ account: `name${index}` }));
    assert.deepEqual([guess(20), logIn('right', { account: 'ben' }), audit.length], [3, 'in', 600]);
  });

  it('locks an account that is attacked from many addresses, except for addresses that have logged in', () => {
    const { logIn, guess } = create();
    logIn('right');
    assert.equal(
      guess(1500, (index) => ({ remote: `10.1.${index >> 8}.${index % 256}:1` })),
      1000,
    );
    assert.deepEqual([logIn('right'), logIn('right', { remote: '10.0.0.2:1' })], ['in', 'held']);
  });

  describe('when the client id may identify the owner of the secret', () => {
    const anyUser = (index: number): Partial<LoginAttempt> => ({
      account: `id|${index}`,
      client: 'l1',
      countsByClientId: true,
    });

    it('checks 20 guesses with any user names and spellings, and audits the wait once', () => {
      const { guess, audit } = create();
      const checked = guess(300, (index) => ({ ...anyUser(index), client: index % 2 === 0 ? 'l1' : 'L1 ' }));
      assert.deepEqual([checked, audit.length], [20, 21]);
    });

    it('counts a guess that was tried with another client id before', () => {
      const { guess } = create();
      guess(100, (index) => ({ ...anyUser(index), client: `other${index}` }));
      assert.equal(guess(100, anyUser), 20);
    });

    it('locks a client id that is attacked from many addresses, except for addresses that have logged in', () => {
      const { logIn, guess } = create();
      logIn('right', anyUser(-1));
      const checked = guess(1500, (index) => ({ ...anyUser(index), remote: `10.1.${index >> 8}.${index % 256}:1` }));
      const elsewhere = { ...anyUser(-3), remote: '10.0.0.2:1' };
      assert.deepEqual([checked, logIn('right', anyUser(-2)), logIn('right', elsewhere)], [1000, 'in', 'held']);
    });

    it('admits other clients at the address, and a known user with the same client id', () => {
      const { logIn, guess } = create();
      const known = { ...anyUser(0), account: 'anna@acme' };
      logIn('right', known);
      guess(1000, anyUser);
      assert.deepEqual([logIn('right', { ...anyUser(0), client: 'l2' }), logIn('right', known)], ['in', 'in']);
    });

    it('counts an old password once', () => {
      const { logIn } = create();
      for (let count = 0; count < 100; count += 1) assert.equal(logIn('old', anyUser(0)), 'wrong');
      assert.equal(logIn('right', anyUser(0)), 'in');
    });
  });

  it('counts a token like a password, and counts expired tokens separately', async () => {
    const { clock, limit, logIn, guess, audit } = create();
    const tokens = (endMs: number) => (index: number) => {
      const claims = Buffer.from(JSON.stringify({ sub: `???${index}`, exp: endMs / 1000 })).toString('base64url');
      return { secret: textToBytes(`eyJhbGc.${claims}.${'b'.repeat(43)}`) };
    };
    await clock.runAsync(5000);
    const expired = tokens(clock.wallMs() - 1000);
    assert.deepEqual([guess(300, expired), logIn('right')], [20, 'in']);
    assert.deepEqual([...new Set(audit.map(({ result }) => result))], ['unauthorized']);
    const login = { way: 'mqtt', remote: '10.0.0.1:1', account: 'fleet', ...expired(300) } as const;
    const verdicts = { isSecretCorrect: () => true, held: (isExpired: boolean) => (isExpired ? 'expired' : 'held') };
    assert.equal(await limit.guard(login, () => 'in', verdicts), 'expired');
    assert.deepEqual([guess(300, tokens(clock.wallMs() + 1000)), logIn('right')], [20, 'held']);
  });
});
