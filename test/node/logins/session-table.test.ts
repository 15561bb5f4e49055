import assert from 'node:assert/strict';
import type { ConsoleUser } from '../../../src/node/logins/caller.ts';
import { SessionTable } from '../../../src/node/logins/session-table.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

function setUp() {
  const clock = new Simulator({ seed: 1 });
  const table = new SessionTable(clock);
  let count = 0;
  const open = (user: ConsoleUser, times = 1): string[] =>
    Array.from({ length: times }, () => {
      const token = String((count += 1));
      table.open(token, { user });
      return token;
    });
  const countOpen = (tokens: readonly string[]): number => tokens.filter((one) => table.find(one)).length;
  return { clock, open, countOpen };
}

const account = (name: string): ConsoleUser => ({ name, account: name });

describe('the sessions of a console', () => {
  it('expire after 12 hours, even if they are in constant use', () => {
    const { clock, open, countOpen } = setUp();
    const tokens = open(account('ann'));
    let minutes = 0;
    for (; minutes < 24 * 60 && countOpen(tokens) === 1; minutes += 7) clock.run(7 * 60_000);
    assert.equal(minutes, 12 * 60 + 1);
  });

  it('are evicted first from the tenant that has the most', () => {
    const { open, countOpen } = setUp();
    const others = [...open(account('root'), 100), ...open(account('ann@beta'), 100), ...open({ name: 'carl' })];
    const flood = Array.from({ length: 101 }, (_, at) => open(account(`a${at}@acme`), 100)).flat();
    others.push(...open(account('eva')));
    assert.deepEqual([countOpen(others), countOpen(flood), countOpen(flood.slice(0, 302))], [202, 9798, 0]);
  });

  it('are evicted first from the account that has the most, whatever user names a login function returns', () => {
    const { open, countOpen } = setUp();
    const root = open(account('root'), 2);
    for (let at = 0; at < 10_000; at += 1) open({ name: `user ${at}`, account: 'shared' });
    assert.equal(countOpen(root), 2);
  });

  it('are limited for each user, and the same name in another tenant is another user', () => {
    const { open, countOpen } = setUp();
    const beta = open({ name: 'admin', account: 'admin@beta' });
    const acme = open({ name: 'admin', account: 'admin@acme' }, 101);
    assert.deepEqual([countOpen(beta), countOpen(acme), countOpen(acme.slice(0, 1))], [1, 100, 0]);
  });

  it('do not count toward the limit once they have expired', async () => {
    const { clock, open, countOpen } = setUp();
    for (let at = 0; at < 9999; at += 1) open(account(`a${at}`));
    await clock.runAsync(3_600_000);
    assert.equal(countOpen(open(account('root'), 5)), 5);
  });
});
