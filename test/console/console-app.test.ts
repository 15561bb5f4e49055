import assert from 'node:assert/strict';
import type { ConsoleResponse, ConsoleRequest, PendingBody } from '../../src/console/http-message.ts';
import { LiveAccess } from '../../src/cluster/access/live-access.ts';
import { resolveAccess } from '../../src/cluster/access/options.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { textToBytes } from '../../src/base/text.ts';
import { sleep } from '../../src/base/time/waiting.ts';
import type { ConsoleSettings } from '../../src/console/console-options.ts';
import { openConsole } from '../../src/console/open-console.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { sentToText } from './sent-text.ts';

describe('the console on a simulated clock', function simulated() {
  this.timeout(60_000);
  const statusOf = (answer: ConsoleResponse): number => ('run' in answer ? 200 : answer.status);

  async function start(options: ConsoleSettings) {
    const cluster = new SimCluster(1, ['a']);
    const { app } = await openConsole(
      await cluster.start('a', { accounts: { staff: { key: 'the key of the staff', subscribe: ['/a'] } } }),
      options,
    );
    const headers = { host: 'localhost', 'content-type': 'application/json', cookie: '' };
    const send = (path: string, more: Partial<ConsoleRequest> = {}, pending?: PendingBody): Promise<ConsoleResponse> =>
      cluster.settle(
        app.respond(
          {
            method: 'GET',
            path,
            query: new URLSearchParams('topic=/a'),
            headers,
            from: '127.0.0.1',
            isSecure: false,
            body: new Uint8Array(),
            gone: new CancelSource(),
            ...more,
          },
          pending,
        ),
      );
    const logIn = async (name: string, password: string): Promise<number> => {
      const answer = await send('/api/login', {
        method: 'POST',
        body: textToBytes(JSON.stringify({ name, password })),
      });
      if ('headers' in answer) headers.cookie = answer.headers['set-cookie'] ?? '';
      return statusOf(answer);
    };
    /** Publishes with a body that comes only after `meanwhile`. */
    const sendSlowly = async (meanwhile: () => unknown, more: Partial<ConsoleRequest> = {}): Promise<number> => {
      const read = async (): Promise<Uint8Array> => {
        await meanwhile();
        return textToBytes('{"topic":"/a"}');
      };
      return statusOf(await send('/api/publish', { method: 'POST', ...more }, { read, onLogin: () => undefined }));
    };
    return { cluster, send, sendSlowly, logIn };
  }

  it('ends live data after a logout, and a session after an idle hour', async () => {
    const { cluster, send, logIn } = await start({ users: { anna: 'right' } });
    await logIn('anna', 'right');
    const live = await send('/api/live');
    assert.ok('run' in live);
    const sent: string[] = [];
    const running = live.run((text) => sent.push(sentToText(text)) > 0, new CancelSource());
    await cluster.pass(25_000);
    assert.doesNotMatch(sent.join(), /failed/);
    await send('/api/logout', { method: 'POST' });
    await cluster.settle(running, 10_000);
    assert.match(sent.join(), /the login has ended/);
    await logIn('anna', 'right');
    await cluster.pass(3_600_000);
    assert.equal(statusOf(await send('/api/members')), 401);
  });

  it('locks out a user for a minute after wrong passwords, but not others at the same address', async () => {
    const { cluster, logIn } = await start({ users: { anna: 'right', ben: 'right' } });
    for (let count = 0; count < 20; count += 1) assert.equal(await logIn('anna', 'wrong'), 403);
    assert.deepEqual([await logIn('anna', 'right'), await logIn('ben', 'right')], [429, 200]);
    await cluster.pass(60_000);
    assert.equal(await logIn('anna', 'right'), 200);
  });

  it('limits the live responses of an account, and ends them when the user gets another account', async () => {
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

  it('refuses a request whose password changed while its body was being received', async () => {
    const { cluster, sendSlowly } = await start({ accounts: true });
    const { access } = cluster.node('a').parts;
    assert.ok(access instanceof LiveAccess);
    const put = (password: string, view: string[] = []): void =>
      access.set('eva', resolveAccess({ eva: { password, view, publish: ['/a'] } }, {}, { hash: (bytes) => bytes }));
    const headers = { 'content-type': 'application/json', authorization: `Basic ${btoa('eva:the old one')}` };
    put('the old one');
    assert.equal(await sendSlowly(() => put('the old one', ['devices']), { headers }), 200);
    assert.equal(await sendSlowly(() => put('the new one'), { headers }), 401);
  });

  it('calls the hook again if receiving a body took a second', async () => {
    const users = [{ name: 'carl', mayChange: true }];
    const { cluster, sendSlowly } = await start({ authenticate: () => users[0] });
    const wait = (): Promise<void> => sleep(cluster.node('a').parts.clock, 1000);
    assert.equal(await sendSlowly(wait), 200);
    assert.equal(await sendSlowly(() => wait().then(() => users.pop())), 401);
  });

  it('times out a login function that never settles', async () => {
    const { logIn } = await start({ login: () => new Promise(() => undefined) });
    assert.equal(await logIn('anna', 'right'), 504);
  });
});
