import assert from 'node:assert/strict';
import { WebSocket } from 'ws';
import { connect } from '../../../src/clients/browser/connect.ts';
import { Caller } from '../../../src/node/logins/caller.ts';
import type { ClusterNode, ConsoleOptions } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { Client, Consoles, key } from './console-fixture.ts';

const rights = { key, publish: ['/**'], subscribe: ['/**'] };

async function apply(node: ClusterNode, ...documents: readonly object[]): Promise<void> {
  const text = documents.map((one) => JSON.stringify(one)).join('\n---\n');
  await node.resources.wait((await node.resources.apply([{ file: 'accounts.yaml', text }])).revision);
}

describe('an account that a console hook returns', function suite() {
  this.timeout(30_000);
  const consoles = new Consoles();
  const ends: (() => void)[] = [];
  afterEach(async () => {
    for (const end of ends.splice(0)) end();
    await consoles.stop();
  });

  async function start(options: ConsoleOptions): Promise<{ node: ClusterNode; client: Client }> {
    const started = await consoles.start({ registry: true, data: consoles.folder() }, { recheckMs: 100, ...options });
    await eventually('the node is ready', async () => (await fetch(`${started.client.url}readyz`)).ok);
    return started;
  }

  async function openSocket({ url }: Client): ReturnType<typeof connect> {
    const socket = await connect(url, { WebSocket, onError: () => undefined });
    ends.push(() => socket.close());
    return socket;
  }

  it('does not leak its subscriptions to another account', async () => {
    const user = { name: 'ann', account: 'admin@acme' };
    const { node, client } = await start({ authenticate: () => ({ ...user }) });
    for (const tenant of ['acme', 'beta']) {
      await apply(node, { kind: 'tenant', name: tenant }, { kind: 'account', name: 'admin', tenant, ...rights });
    }
    const got: unknown[] = [];
    await (await openSocket(client)).subscribe('/**', ({ value }) => got.push(value)).ready();
    const publishUntil = (tenant: string): Promise<unknown> =>
      eventually(`an event of ${tenant} arrives`, () => {
        for (const one of ['acme', 'beta']) node.bus.publish(`/$tenant/${one}/a`, one);
        return got.includes(tenant);
      });
    await publishUntil('acme');
    user.account = 'admin@beta';
    await publishUntil('beta');
    got.length = 0;
    await publishUntil('beta');
    assert.deepEqual(new Set(got), new Set(['beta']));
  });

  const user = { name: 'ann', account: 'hall' };
  const hall = { kind: 'account', name: 'hall', ...rights };
  const logIn = async (client: Client): Promise<Client> => {
    const answer = await client.send('login', { name: 'ann', password: key });
    return new Client(client.url, { cookie: answer.headers.get('set-cookie') ?? '' });
  };
  const withToken = async (client: Client): Promise<Client> => {
    const { token } = await client.as('hall').json<{ token: string }>('tokens/create', { label: 'a' });
    return new Client(client.url, { authorization: `Bearer ${token}` });
  };
  const ways: Record<string, readonly [ConsoleOptions, (client: Client) => Client | Promise<Client>]> = {
    authenticate: [{ authenticate: () => user }, (client) => client],
    login: [{ login: () => user }, (client) => client.as('ann')],
    'a session of login': [{ login: () => user }, logIn],
    'its key': [{ accounts: true }, (client) => client.as('hall')],
    'its token': [{ accounts: true }, withToken],
  };

  for (const [way, [options, enter]] of Object.entries(ways)) {
    it(`is refused by ${way} once it has a prefix, and its live data ends`, async () => {
      const { node, client } = await start(options);
      await apply(node, hall);
      const visitor = await enter(client);
      assert.equal(await visitor.status('publish', { topic: '/a' }), 200);
      const live = await visitor.send('live?topic=/quiet');
      await apply(node, { ...hall, prefix: '/hall1' });
      for (const topic of ['/a', '/audit/console']) assert.equal(await visitor.status('publish', { topic }), 401);
      assert.match(await live.text(), /the login has ended/);
      assert.equal(await client.status('login', { name: 'ann', password: key }), 403);
    });
  }

  it('opens a WebSocket with its cookie alone, which ends at the logout', async () => {
    const { node, client } = await start({ login: () => user });
    await apply(node, hall);
    const answer = await client.send('login', { name: 'ann', password: key });
    const headers = { cookie: answer.headers.get('set-cookie') ?? '' };
    const OfPage = new Proxy(WebSocket, { construct: (_class, [url]: [string]) => new WebSocket(url, { headers }) });
    const socket = await connect(client.url, { WebSocket: OfPage, onError: () => undefined });
    ends.push(() => socket.close());
    await socket.publish('/a', 1);
    await new Client(client.url, headers).text('logout', {});
    await assert.rejects(socket.publish('/a', 1));
  });

  it('loses all permissions as soon as it has a prefix, and its WebSocket is closed', async () => {
    const { node, client } = await start({ authenticate: () => user });
    await apply(node, hall);
    const [socket, caller] = [await openSocket(client), new Caller(user, node.parts.access)];
    assert.equal(caller.allows('publish', '/a'), true);
    await apply(node, { ...hall, prefix: '/hall1' });
    assert.equal(caller.allows('publish', '/a'), false);
    await eventually('the socket is closed', () => socket.state === 'closed');
  });
});
