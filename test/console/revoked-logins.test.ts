import assert from 'node:assert/strict';
import { LiveAccess } from '../../src/cluster/access/live-access.ts';
import { resolveAccess } from '../../src/cluster/access/options.ts';
import { serveConsole } from '../../src/console/console-service.ts';
import type { ConsoleResponse, ConsoleRequest } from '../../src/console/http-message.ts';
import { openConsole } from '../../src/console/open-console.ts';
import { CancelSource } from '../../src/base/cancel.ts';
import { after } from '../../src/base/clock.ts';
import { readField } from '../../src/base/errors.ts';
import { textToBytes } from '../../src/base/text.ts';
import { auditOf } from '../../src/host/node-audit.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const password = 'the old password';
const basic = (given: string): object => ({ authorization: `Basic ${btoa(`eva:${given}`)}` });

const toRequest = (path: string, login: object, body?: object): ConsoleRequest => ({
  method: body === undefined ? 'GET' : 'POST',
  path: `/api/${path}`,
  query: new URLSearchParams(path === 'live' ? 'topic=/a' : ''),
  headers: { host: 'localhost', 'content-type': 'application/json', ...login },
  from: '127.0.0.1',
  isSecure: false,
  body: body === undefined ? new Uint8Array() : textToBytes(JSON.stringify(body)),
  gone: new CancelSource(),
});

/** The node `home` has the registry and the sessions, and `viewer` has the live data. */
async function start() {
  const cluster = new SimCluster(1, ['home', 'viewer']);
  await cluster.settle(cluster.start('home', { registry: true, data: 'data' }));
  const nodes = await cluster.startAll();
  const apps = await Promise.all(nodes.map(async (node) => (await openConsole(node, { accounts: true })).app));
  const setAccount = (given: string | undefined, view: string[] = []): void => {
    for (const { access } of nodes.map(({ parts }) => parts)) {
      assert.ok(access instanceof LiveAccess);
      const eva = { password: given ?? '', view, subscribe: ['/a'] };
      if (given === undefined) access.delete('eva');
      else access.set('eva', resolveAccess({ eva }, {}, { hash: (bytes) => bytes }));
    }
  };
  setAccount(password);
  await cluster.pass(1000);
  const send = (path: string, login: object, body?: object, app = apps[1]): Promise<ConsoleResponse> => {
    assert.ok(app !== undefined);
    return cluster.settle(app.respond(toRequest(path, login, body)));
  };
  const logins = {
    password: async () => ({ login: basic(password), end: undefined }),
    cookie: async () => {
      const answer = await send('login', {}, { name: 'eva', password }, apps[0]);
      const login = { cookie: readField(readField(answer, 'headers'), 'set-cookie') };
      return { login, end: () => send('logout', login, {}, apps[0]) };
    },
    token: async () => {
      const answer = await send('tokens/create', basic(password), { label: 'a script' });
      const { id, token } = JSON.parse(String(readField(answer, 'body'))) as { id: string; token: string };
      const end = (): Promise<ConsoleResponse> => send('tokens/revoke', basic(password), { id }, apps[0]);
      return { login: { authorization: `Bearer ${token}` }, end };
    },
  };
  /** The live data begins when the result is called. */
  const admit = async (login: object): Promise<() => { isOpen: boolean }> => {
    const live = await send('live', login);
    assert.ok('run' in live);
    return () => {
      const state = { isOpen: true };
      void live.run(() => true, new CancelSource()).then(() => (state.isOpen = false));
      return state;
    };
  };
  return { cluster, apps, setAccount, send, logins, admit };
}

describe('live data of the console', () => {
  for (const kind of ['password', 'cookie', 'token'] as const) {
    for (const change of ['a new password', 'the end of its account', 'its own end'] as const) {
      if (kind === 'password' && change === 'its own end') continue;
      it(`opened with a ${kind} ends within a second after ${change}, even if that happens before the data starts`, async () => {
        const { cluster, setAccount, logins, admit } = await start();
        const { login, end } = await logins[kind]();
        const [early, beginLate] = [(await admit(login))(), await admit(login)];
        setAccount(password, ['devices']);
        await cluster.pass(1000);
        assert.equal(early.isOpen, true);
        if (change === 'its own end') assert.equal(readField(await end?.(), 'status'), 200);
        else setAccount(change === 'a new password' ? 'the new password' : undefined);
        await cluster.pass(100);
        const late = beginLate();
        await cluster.pass(900);
        assert.deepEqual([early.isOpen, late.isOpen], [false, false]);
      });
    }
  }

  it('ends after a password change while the node of its session is unresponsive', async () => {
    const { cluster, setAccount, logins, admit } = await start();
    const live = (await admit((await logins.cookie()).login))();
    cluster.kill('home', 'silent');
    setAccount('the new password');
    await cluster.pass(1000);
    assert.equal(live.isOpen, false);
  });

  it('ends within a second after a logout while the node of its session is unresponsive, which the logout reports', async () => {
    const { cluster, send, logins, admit } = await start();
    const { login } = await logins.cookie();
    const live = (await admit(login))();
    cluster.kill('home', 'silent');
    const { clock } = cluster.node('viewer').parts;
    const startMs = clock.wallMs();
    const answer = await send('logout', login, {});
    assert.equal(live.isOpen, false);
    assert.ok(clock.wallMs() - startMs < 2000);
    assert.equal(readField(answer, 'status'), 503);
    assert.match(String(readField(answer, 'body')), /node home keeps the session/);
  });

  for (const [when, awayMs] of [
    ['is silent', 0],
    ['counts as failed', 60_000],
  ] as const) {
    it(`stays ended after a logout while the node of its session ${when}, and the browser loses its cookie @slow`, async () => {
      const { cluster, apps, send, logins, admit } = await start();
      const { login } = await logins.cookie();
      await admit(login);
      cluster.network.faults.isolate('home');
      await cluster.pass(awayMs);
      const answer = await send('logout', login, {});
      assert.equal(readField(answer, 'status'), 503);
      assert.match(String(readField(readField(answer, 'headers'), 'set-cookie')), /=; Max-Age=0;/);
      assert.equal(readField(await send('tokens', login), 'status'), 401);
      assert.match(JSON.stringify(auditOf(cluster.node('viewer')).read('eva', 100)), /"logout".*"unavailable"/);
      await cluster.pass(60_000);
      cluster.network.faults.heal();
      await cluster.pass(60_000);
      for (const app of apps) assert.equal(readField(await send('tokens', login, undefined, app), 'status'), 401);
    });
  }

  it('ends on logout while its node is silent and forged logouts arrive, few of which reach other nodes', async () => {
    const { cluster, send, logins, admit, apps } = await start();
    const { login } = await logins.cookie();
    const live = (await admit(login))();
    let heard = 0;
    serveConsole(cluster.node('viewer')).sessions.listen(() => void (heard += 1));
    cluster.kill('home', 'silent');
    const cookies = Array.from({ length: 50 }, (_, at) => `scalebus=${String(at).padStart(64, '0')}.home`);
    const strangers = cookies.map(async (cookie) => apps[1]?.respond(toRequest('logout', { cookie }, {})));
    await send('logout', login, {});
    await cluster.settle(Promise.all(strangers));
    assert.deepEqual([live.isOpen, heard], [false, 11]);
  });

  it('ends within a second of revoking its token while the registry is down, which deletes the token later', async () => {
    const { cluster, send, logins, admit } = await start();
    const { login } = await logins.token();
    const made = await send('tokens/create', login, { label: 'its child' });
    const child = {
      authorization: `Bearer ${(JSON.parse(String(readField(made, 'body'))) as { token: string }).token}`,
    };
    const live = (await admit(login))();
    await cluster.pass(100);
    cluster.kill('home', 'silent');
    const { clock } = cluster.node('viewer').parts;
    const startMs = clock.wallMs();
    let wasOpen = true;
    clock.setTimer(after(clock.now(), 1000), () => void (wasOpen = live.isOpen));
    const answer = await send('tokens/revoke', login, { id: login.authorization.split('_')[1] });
    assert.deepEqual([wasOpen, readField(answer, 'status')], [false, 503]);
    assert.ok(clock.wallMs() - startMs < 3000);
    for (const one of [login, child]) assert.equal(readField(await send('tokens', one), 'status'), 401);
    await cluster.settle(cluster.start('home', { registry: true, data: 'data' }));
    await cluster.pass(15_000);
    assert.equal(readField(await send('tokens', basic(password)), 'body'), '[]\n');
  });

  it('does not lock its user out by rechecking the old password after a change', async () => {
    const { cluster, setAccount, send, admit } = await start();
    for (let count = 0; count < 21; count += 1) (await admit(basic(password)))();
    setAccount('the new password');
    await cluster.pass(1000);
    assert.deepEqual(auditOf(cluster.node('viewer')).read('eva', 100), []);
    assert.ok('run' in (await send('live', basic('the new password'))));
  });
});
