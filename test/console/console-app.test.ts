import assert from 'node:assert/strict';
import type { Answer, ConsoleRequest } from '../../src/console/http-message.js';
import { CancelSource } from '../../src/core/cancel.js';
import { textToBytes } from '../../src/core/text.js';
import type { ConsoleSettings } from '../../src/console/console-options.js';
import { openConsole } from '../../src/console/open-console.js';
import { SimCluster } from '../../src/testing/sim-cluster.js';

describe('the console on a simulated clock', function simulated() {
  this.timeout(60_000);
  const statusOf = (answer: Answer): number => ('run' in answer ? 200 : answer.status);

  async function start(options: ConsoleSettings) {
    const cluster = new SimCluster(1, ['a']);
    const { app } = await openConsole(
      await cluster.start('a', { accounts: { staff: { key: 'the key of the staff', subscribe: ['/a'] } } }),
      options,
    );
    const headers = { host: 'localhost', 'content-type': 'application/json', cookie: '' };
    const send = (path: string, more: Partial<ConsoleRequest> = {}): Promise<Answer> =>
      cluster.settle(
        app.answer({
          method: 'GET',
          path,
          query: new URLSearchParams('topic=/a'),
          headers,
          from: '127.0.0.1',
          isSecure: false,
          body: new Uint8Array(),
          gone: new CancelSource(),
          ...more,
        }),
      );
    const logIn = async (name: string, password: string): Promise<number> => {
      const answer = await send('/api/login', {
        method: 'POST',
        body: textToBytes(JSON.stringify({ name, password })),
      });
      if ('headers' in answer) headers.cookie = answer.headers['set-cookie'] ?? '';
      return statusOf(answer);
    };
    return { cluster, send, logIn };
  }

  it('answers only this machine and local names while it has no login', async () => {
    const { send } = await start({});
    assert.equal(statusOf(await send('/api/members')), 200);
    assert.equal(statusOf(await send('/api/members', { from: '192.0.2.1' })), 403);
    assert.equal(statusOf(await send('/api/members', { headers: { host: 'other.example' } })), 403);
  });

  it('ends live data after a logout, and a session after an idle hour', async () => {
    const { cluster, send, logIn } = await start({ users: { anna: 'right' } });
    await logIn('anna', 'right');
    const live = await send('/api/live');
    assert.ok('run' in live);
    const sent: string[] = [];
    const running = live.run((text) => sent.push(text) > 0, new CancelSource());
    await cluster.pass(25_000);
    assert.doesNotMatch(sent.join(), /failed/);
    await send('/api/logout', { method: 'POST' });
    await cluster.settle(running, 10_000);
    assert.match(sent.join(), /the login has ended/);
    await logIn('anna', 'right');
    await cluster.pass(3_600_000);
    assert.equal(statusOf(await send('/api/members')), 401);
  });

  it('lets a name wait for a minute after wrong passwords, but not others at its address', async () => {
    const { cluster, logIn } = await start({ users: { anna: 'right', ben: 'right' } });
    for (let count = 0; count < 20; count += 1) assert.equal(await logIn('anna', 'wrong'), 403);
    assert.deepEqual([await logIn('anna', 'right'), await logIn('ben', 'right')], [429, 200]);
    await cluster.pass(60_000);
    assert.equal(await logIn('anna', 'right'), 200);
  });

  it('limits the live answers of an account, and ends them when the user gets another account', async () => {
    let account = 'staff';
    const { cluster, send } = await start({ authenticate: () => ({ name: 'carl', account }) });
    const running: Promise<void>[] = [];
    for (let count = 0; count < 25; count += 1) {
      const live = await send('/api/live');
      assert.ok('run' in live);
      running.push(live.run(() => true, new CancelSource()));
    }
    assert.equal(statusOf(await send('/api/live')), 429);
    account = 'other';
    await cluster.settle(Promise.all(running), 11_000);
    account = 'staff';
    assert.equal(statusOf(await send('/api/live')), 200);
  });

  it('gives up on a login function that never answers', async () => {
    const { logIn } = await start({ login: () => new Promise(() => undefined) });
    assert.equal(await logIn('anna', 'right'), 504);
  });
});
