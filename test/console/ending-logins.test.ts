import assert from 'node:assert/strict';
import type { Access } from '../../src/cluster/access/api.ts';
import { Caller } from '../../src/node/logins/caller.ts';
import { RequestGuard, type GuardParts } from '../../src/console/access/request-guard.ts';
import { SessionCookies } from '../../src/console/access/session-cookies.ts';
import type { Logins, SessionUser } from '../../src/node/logins/logins.ts';
import { serveConsole } from '../../src/console/console-service.ts';
import type { ConsoleRequest } from '../../src/console/http-message.ts';
import { NodeSecrets } from '../../src/io/nodejs/node-secrets.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const toRequest = (headers: object): ConsoleRequest => ({ headers, from: '127.0.0.1' }) as ConsoleRequest;
const createGuard = (parts: Partial<GuardParts>): RequestGuard =>
  new RequestGuard({ recheckMs: 1000, ...parts } as GuardParts);

/** Follows a login as a connection does. */
async function connect(guard: RequestGuard, request: ConsoleRequest): Promise<{ isOpen: boolean }> {
  const connection = { isOpen: true };
  const caller = await guard.findCaller(request);
  assert.ok(caller !== undefined);
  guard.watchLogin(request, caller, async () => (connection.isOpen &&= caller.isSame(await guard.findCaller(request))));
  return connection;
}

describe('an open connection of the console', () => {
  it('ends within a second when the hook no longer knows its user', async () => {
    const clock = new Simulator({ seed: 1 });
    const users = [{ name: 'ann' }];
    const cookies = { find: async () => undefined } as unknown as SessionCookies;
    const connection = await connect(createGuard({ clock, cookies, authenticate: () => users[0] }), toRequest({}));
    await clock.runAsync(5001);
    assert.equal(connection.isOpen, true);
    users.pop();
    await clock.runAsync(1000);
    assert.equal(connection.isOpen, false);
  });

  it('is checked when its token expires, and not before', async () => {
    const clock = new Simulator({ seed: 1 });
    const caller = new Caller({ name: 'ann' }, {} as Access, { endMs: clock.wallMs() + 3000 });
    const checks: string[] = [];
    const follow = (name: string) =>
      createGuard({ clock }).watchLogin(toRequest({}), caller, async () => checks.push(name));
    follow('open');
    follow('closed')();
    await clock.runAsync(2999);
    assert.deepEqual(checks, []);
    await clock.runAsync(2);
    assert.deepEqual(checks, ['open']);
  });

  it('does not call a slow hook concurrently', async () => {
    const clock = new Simulator({ seed: 1 });
    let asked = 0;
    const authenticate = () => ((asked += 1) === 1 ? { name: 'ann' } : new Promise<undefined>(() => undefined));
    await connect(createGuard({ clock, authenticate }), toRequest({}));
    await clock.runAsync(9000);
    assert.equal(asked, 2);
  });

  it('ends on every node within a second after a logout', async () => {
    const names = ['n1', 'n2', 'n3'];
    const cluster = new SimCluster(1, names);
    await cluster.settle(Promise.all(names.map((name) => cluster.start(name))));
    const logins = { resume: ({ user }: SessionUser) => user } as unknown as Logins;
    const consoles = names.map((name) => {
      const node = cluster.node(name);
      const { sessions } = serveConsole(node);
      const cookies = new SessionCookies({
        node,
        clock: node.parts.clock,
        logger: node.parts.logger,
        sessions,
        logins,
        secrets: new NodeSecrets(),
        consoleToken: { resume: () => undefined },
        oidc: undefined,
      });
      return { cookies, guard: createGuard({ clock: node.parts.clock, cookies }) };
    });
    await cluster.pass(5000);
    const request = toRequest({ cookie: consoles[0]?.cookies.open(toRequest({}), () => ({ user: { name: 'ann' } })) });
    const connections = await cluster.settle(Promise.all(consoles.map(({ guard }) => connect(guard, request))));
    const logout = consoles[1]?.cookies.end(request);
    await cluster.pass(1000);
    await logout;
    assert.deepEqual(
      connections.map(({ isOpen }) => isOpen),
      [false, false, false],
    );
  });
});
