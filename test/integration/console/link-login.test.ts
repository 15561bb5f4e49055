import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { WebSocket } from 'ws';
import { createProgram } from '../../../src/cli/commands.ts';
import { terminalLogger } from '../../../src/cli/terminal-logger.ts';
import { connect } from '../../../src/clients/browser/index.ts';
import { type ClusterNode, type ConsoleOptions, createConsole, type NodeOptions } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { Client, Consoles, key } from './console-fixture.ts';

describe('a console without accounts', function suite() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  const bearer = (url: string, token: string): Client => new Client(url, { authorization: `Bearer ${token}` });
  const administrator = `{ kind: account, name: anna, key: ${key}, manage: ['*'] }`;
  const apply = async (node: ClusterNode, text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'a.yaml', text }])).revision);

  async function start(options: NodeOptions = {}, own: ConsoleOptions = {}) {
    const terminal = new KeptTerminal();
    const node = await consoles.startNode({
      name: 'a',
      seeds: [],
      logger: terminalLogger(terminal, false),
      ...options,
    });
    const opened = createConsole(node, { listen: '127.0.0.1:0', ...own });
    await opened.start();
    const { url, token } = opened;
    const printed = (): string => terminal.notes.join('\n');
    return { node, opened, printed, visitor: new Client(url), owner: bearer(url, token) };
  }

  it('refuses a visitor from this machine, as a proxy makes one appear, and says what it needs', async () => {
    const { opened, visitor, owner } = await start({ registry: true });
    assert.deepEqual([await owner.status('members'), await owner.status('../metrics')], [200, 200]);
    assert.equal(await visitor.status('resources/apply', { text: administrator }), 401);
    assert.deepEqual([await visitor.status('../metrics'), await visitor.status('../livez')], [401, 200]);
    assert.match(await (await visitor.send('members')).text(), /Bearer TOKEN.*link/);
    assert.deepEqual([await visitor.json('session'), await visitor.json('link')], [null, true]);
    await assert.rejects(connect(opened.url, { WebSocket }), { code: 'unauthorized' });
    (await connect(opened.url, { WebSocket, token: opened.token })).close();
  });

  it('admits its token while wrong ones from the same address are throttled', async () => {
    const { opened, owner } = await start();
    const statuses = new Set<number>();
    for (let count = 0; count < 250 && !statuses.has(429); count += 1) {
      statuses.add(await bearer(opened.url, `sbc_${String(count).padStart(32, '0')}`).status('members'));
    }
    assert.deepEqual([...statuses, await owner.status('members')], [401, 429, 200]);
  });

  it('prints its link, and gives the token to no follower of the log, no audit entry and no backup', async () => {
    const [terminal, data, followed] = [new KeptTerminal(), consoles.folder(), [] as unknown[]];
    const node = await consoles.startNode({ data, registry: true, logger: terminalLogger(terminal, false) });
    node.bus.subscribe('/logging/**', ({ value }) => followed.push(value));
    const isFollowed = (text: string) => (): boolean => {
      node.parts.logger.info(text, {});
      return JSON.stringify(followed).includes(text);
    };
    await eventually('the log is followed', isFollowed('before the start'));
    const opened = createConsole(node, { listen: '127.0.0.1:0' });
    await opened.start();
    assert.equal(opened.loginUrl, `${opened.url}#token=${opened.token}`);
    await eventually('the link is printed', () => terminal.notes.join().includes(opened.loginUrl));
    await new Client(opened.url).text('link', { token: opened.token });
    await eventually('the log has arrived', isFollowed('after the login'));
    const audit = await bearer(opened.url, opened.token).text('audit');
    assert.match(audit, /"login"/);
    assert.ok(!(audit + JSON.stringify(followed)).includes(opened.token));
    const backup = join(consoles.folder(), 'backup');
    Object.assign(terminal.env, { SCALEBUS_TOKEN: opened.token, SCALEBUS_NODE: opened.url });
    assert.equal(await createProgram(terminal).run(['backup', backup]), 0, terminal.notes.join('\n'));
    const copied = ['scalebus.json', 'console-token'].map((name) => existsSync(join(backup, node.name, name)));
    assert.deepEqual(copied, [true, false]);
  });

  it('keeps its token across restarts in a private file, and replaces a corrupt one', async () => {
    const data = consoles.folder();
    const file = join(data, 'console-token');
    const restart = async (): Promise<string> => {
      const { node, opened, owner } = await start({ data });
      assert.equal(await owner.status('members'), 200);
      await node.stop();
      return opened.token;
    };
    const token = await restart();
    assert.deepEqual([readFileSync(file, 'utf8'), statSync(file).mode & 0o777], [`${token}\n`, 0o600]);
    assert.equal(await restart(), token);
    writeFileSync(file, '');
    assert.match((await restart()).replace(token, ''), /^sbc_\w{32}$/);
  });

  it('ends its token for good with the first account, but not the session of who creates it', async () => {
    const data = consoles.folder();
    const { node, opened, visitor, owner } = await start({ data, registry: true });
    const { token } = opened;
    const page = new Client(opened.url, {
      cookie: (await visitor.send('link', { token })).headers.get('set-cookie') ?? '',
    });
    await apply(node, `{ kind: account, name: sensor, key: ${key}, publish: [/a] }`);
    assert.equal(await owner.status('members'), 200, 'an account of a device is no login of the console');
    await apply(node, `{ kind: account, name: prometheus, key: ${key}, view: [metrics] }`);
    assert.deepEqual([await owner.status('members'), await visitor.json('link', { token })], [401, false]);
    assert.deepEqual([opened.loginUrl, existsSync(join(data, 'console-token'))], [opened.url, false]);
    await page.text('resources/apply', { text: administrator });
    await node.resources.wait((await node.resources.delete(['account/anna', 'account/prometheus'])).revision);
    assert.deepEqual([await owner.status('members'), await visitor.status('members')], [401, 401]);
    await page.text('logout', {});
    assert.equal(await page.status('members'), 401);
    await node.stop();

    const again = await start({ data, registry: true });
    assert.equal(await again.owner.status('members'), 200);
    assert.equal(await bearer(again.opened.url, token).status('members'), 401);
  });

  it('shows and accepts no token while it loads stored accounts', async () => {
    const data = consoles.folder();
    const node = await consoles.startNode({ name: 'a', data, registry: true });
    await apply(node, administrator);
    await node.stop();
    const { owner, printed } = await start({ data, registry: true });
    assert.equal(await owner.status('members'), 401);
    assert.doesNotMatch(printed(), /token/);
    assert.equal(existsSync(join(data, 'console-token')), false);
  });

  it('shows and accepts no token before it has reached its cluster', async () => {
    const own = { name: 'a', data: consoles.folder(), registry: true };
    const voter = await consoles.startNode(own);
    await apply(voter, administrator);
    const { address } = voter;
    await voter.stop();
    const { owner, printed } = await start({ name: 'b', seeds: [address] });
    const status = owner.status('members');
    await consoles.startNode({ ...own, port: Number(address.split(':')[1]) });
    assert.match(String(await status), /^(?:401|503)$/);
    assert.doesNotMatch(printed(), /token/);
  });

  it('has no token if its options give it a login, and keeps it if they exclude the accounts', async () => {
    for (const own of [{ users: { anna: key } }, { login: () => undefined }, { authenticate: () => undefined }]) {
      const { opened, owner, printed } = await start({}, own);
      assert.deepEqual([await owner.status('members'), opened.loginUrl], [401, opened.url]);
      assert.doesNotMatch(printed(), /token/);
    }
    const { owner } = await start({ accounts: { anna: { key, manage: ['*'] } } }, { accounts: false });
    assert.equal(await owner.status('members'), 200);
  });

  it('prints the end of its link when it is mounted, unless the program logs its users in', async () => {
    const { node, opened, printed } = await start();
    const mount = async (own: ConsoleOptions): Promise<number> => {
      const server = createServer(createConsole(node, own).handler).listen(0, '127.0.0.1');
      node.parts.onStop('server', () => Promise.resolve(server.close().closeAllConnections()));
      await once(server, 'listening');
      return new Client(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`).status('members');
    };
    assert.equal(await mount({ authenticate: () => ({ name: 'anna' }) }), 200);
    assert.doesNotMatch(printed(), /fragment/);
    assert.equal(await mount({}), 401);
    assert.ok(printed().includes(`fragment=#token=${opened.token}`), printed());
  });
});
