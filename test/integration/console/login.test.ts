import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createProgram } from '../../../src/cli/commands.ts';
import { type ClusterNode, createMqttBroker } from '../../../src/index.ts';
import mqtt from 'mqtt';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { eventually, Programs } from '../process-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { Client, Consoles, key } from './console-fixture.ts';

const clusterKey = 'the key that only nodes have';
const password = 'a ${long} password';

describe('logins of people and scripts', function suite() {
  this.timeout(120_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let client: Client;
  let home: string;

  async function run(line: string, env: object = {}, secrets: string[] = []) {
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, { HOME: home, ...env });
    terminal.secrets.push(...secrets);
    const code = await createProgram(terminal).run(line.split(' ').map((word) => word.replaceAll("'", '')));
    return { code, out: terminal.lines.join('\n'), notes: terminal.notes.join('\n') };
  }
  const withToken = (token: string): object => ({ SCALEBUS_TOKEN: token, SCALEBUS_NODE: client.url });
  const bearer = (token: string, url = client.url): Client => new Client(url, { authorization: `Bearer ${token}` });
  const create = (user: string, more: object = {}): Promise<{ id: string; token: string }> =>
    client.as(user).json('tokens/create', { label: 'test', ...more });

  const accounts = {
    root: { key, manage: ['*'], publish: ['/**'], subscribe: ['/**'] },
    north: { key, manage: ['*'], devices: ['site=north'] },
    viewer: { key, view: ['cluster', 'clients', 'rules'] },
  };
  before(async () => {
    home = consoles.folder();
    const options = { key: clusterKey, registry: true, data: consoles.folder(), accounts };
    ({ node, client } = await consoles.start(options, { accounts: true }));
    await eventually('the node is ready', async () => (await fetch(`${client.url}readyz`)).ok);
  });
  after(() => consoles.stop());

  it('reports which password and which permissions are missing for token create', async () => {
    const env = { HOME: consoles.folder() };
    await run(`login ${client.url} --user viewer`, env, [key]);
    assert.match((await run('token create a', env)).notes, /needs the password of your account.*standard input/);
    const { code, out, notes } = await run('token create a --call shop --view cluster --view devices --view *', env, [
      key,
    ]);
    assert.equal(code, 0, notes);
    assert.match(out, /^sbt_\w+$/);
    assert.deepEqual(notes.match(/--.*(?= has no effect until viewer)/g), ['--view devices', '--call shop']);
    await run(`token revoke ${out}`, env);
    await run('logout', env);
  });

  it('runs the commands of the guide', async () => {
    const block = readNamedBlock('docs/guide/cli.md', 'login');
    const [first = '', ...others] = block
      .replaceAll('npx scalebus ', '')
      .replace('http://127.0.0.1:7780', client.url)
      .split('\n');
    const added = await run(first, { SCALEBUS_KEY: clusterKey, SCALEBUS_NODE: node.address }, [password]);
    assert.equal(added.out, 'account/anna created', added.notes);
    await eventually('the account counts', () => node.parts.access.accounts.has('anna'));
    const file = join(home, '.config/scalebus/login.json');
    for (const line of others) {
      const { code, notes } = await run(line, {}, [password, 'the next password']);
      assert.equal(code, 0, `${line}: ${notes}`);
      if (line === 'members') assert.equal(statSync(file).mode & 0o777, 0o600);
    }
    assert.equal(existsSync(file), false);
    await eventually(
      'the new password counts',
      async () => (await client.as('anna', 'the next password').status('members')) === 200,
    );
    assert.equal(await client.as('anna', password).status('members'), 401);
    const broker = createMqttBroker(node, { listen: 'mqtt://127.0.0.1:0', slots: 4, logins: [{ kind: 'accounts' }] });
    await broker.start();
    const device = await mqtt.connectAsync(
      broker.urls[0] ?? '',
      { username: 'sensor7', password, protocolVersion: 5 },
      false,
    );
    await device.publishAsync('hall/door', 'open', { qos: 1, retain: true });
    await device.endAsync();
    assert.match((await run('retained ls', withToken((await create('root')).token))).out, /hall\/door.*open/);
    assert.match(
      (await run('retained ls', withToken((await create('viewer')).token))).out,
      /needs the subscribe permission/,
    );
  });

  it('does not overwrite an account, and requires the old password', async () => {
    const env = withToken((await create('root')).token);
    assert.equal((await run('account add ben --view cluster', env, [key])).code, 0);
    assert.match((await run('account add ben', env, ['another password'])).notes, /exists/);
    await eventually('the account counts', () => node.parts.access.accounts.has('ben'));
    assert.equal(await client.as('ben').status('password', { old: 'a wrong one', password }), 403);
    const { token } = await create('ben');
    assert.equal(await bearer(token).status('tokens'), 200);
    await bearer(token).text('password', { old: key, password });
    await eventually('the token ends', async () => (await bearer(token).status('tokens')) === 401);
  });

  it('records the change of a command under the name of its user, also a refused one', async () => {
    assert.equal((await run('stream define kept', withToken((await create('root')).token))).code, 0);
    assert.equal((await run('stream remove kept', withToken((await create('viewer')).token))).code, 5);
    const { rows } = await client.as('root').json<{ rows: Record<string, string>[] }>('audit?search=streams/kept');
    assert.deepEqual(rows.map(({ user, action, result }) => `${user} ${action} ${result}`).toSorted(), [
      'root streams/kept/define done',
      'viewer streams/kept/remove unauthorized',
    ]);
  });

  it('says which commands need the key', async () => {
    const env = withToken((await create('root')).token);
    assert.match((await run('call scalebus.node invoke', env)).notes, /needs the key of the cluster/);
  });

  it('holds a lock in the same queue as the nodes, and records it', async () => {
    const env = withToken((await create('root')).token);
    const held = await node.registry.lock('job');
    assert.equal((await run('registry lock job --wait 0 -- true', env)).code, 4);
    const waiting = run('registry lock job --session 1m -- false', env);
    await eventually('it waits', async () => (await node.registry.list('/locks/job')).entries.length === 2);
    await held.release();
    const { code, notes } = await waiting;
    assert.ok(code === 1 && Number(/with token (\d+)/.exec(notes)?.[1]) > held.token, notes);
    assert.deepEqual((await node.registry.list('/locks/job')).entries, []);
    assert.match(JSON.stringify(await client.as('root').json('audit')), /registry\/unlock/);
    const viewer = withToken((await create('viewer')).token);
    assert.match((await run('registry lock job -- true', viewer)).notes, /lacks the permission manage/);
  });

  it('ends the command of a lock when its token is revoked, and closes no session of a node', async () => {
    const { id, token } = await create('root');
    const held = await node.registry.lock('other');
    await bearer(token).json('registry/unlock', { name: 'other', session: (await node.registry.session()).id });
    assert.equal((await node.registry.list('/locks/other')).entries.length, 1);
    await held.release();
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, withToken(token), { PATH: process.env['PATH'] });
    const running = createProgram(terminal).run('registry lock other --session 3s -- sleep 600'.split(' '));
    await eventually('it holds the lock', () => terminal.notes.join().includes('holding'));
    await client.as('root').json('tokens/revoke', { id });
    await running;
    assert.match(terminal.notes.join(), /lock other was lost/);
    await (await node.registry.lock('other')).release();
  });

  it('copies the registry with the backup permissions, and runs the doctor', async () => {
    const { node: target } = await consoles.start({
      name: 'target',
      seeds: [],
      registry: true,
      data: consoles.folder(),
    });
    const copy = `registry copy --to ${target.address} --overwrite`;
    const some = withToken((await create('root', { rights: { manage: ['registry'] } })).token);
    assert.match((await run(copy, some)).notes, /lacks the permission manage for "resources"/);
    assert.match((await run(copy, withToken((await create('north')).token))).notes, /limited to some devices/);
    const { id, token } = await create('root');
    assert.match((await run(copy, withToken(token))).out, /keys are equal/);
    assert.notEqual(await target.registry.get(`/scalebus/tokens/${id}`), undefined);
    const { out } = await run('doctor --listen 127.0.0.1:0', withToken(token));
    assert.ok(out.includes(` at ${client.url}: `) && !out.includes('seeds'), out);
  });

  it('makes a backup and joins a group, given the permissions', async () => {
    const backup = `backup ${join(home, 'backup')}`;
    const some = withToken((await create('root', { rights: { manage: ['cluster'], subscribe: ['/a/*'] } })).token);
    assert.match((await run(backup, some)).notes, /lacks the permission manage for "resources"/);
    assert.match((await run('sub /a/** --group g', some)).notes, /lacks the permission subscribe/);
    const deep = withToken((await create('root', { rights: { manage: ['cluster'], subscribe: ['/a/*/*'] } })).token);
    assert.match((await run('sub /a/** --group g', deep)).notes, /lacks the permission subscribe/);
    const reader = withToken((await create('root', { rights: { subscribe: ['/**'] } })).token);
    assert.match((await run('sub /a/b --group g', reader)).notes, /lacks the permission manage/);
    const member = run('sub /a/* --group g --count 1', some);
    await eventually('it has joined', () => node.bus.subscriptions().some(({ patterns }) => patterns.includes('/a/*')));
    node.bus.publish('/a/b', 'job');
    assert.match((await member).out, /job/);
    assert.match((await run(backup, withToken((await create('root')).token))).out, /^copied n0: \d+ bytes$/);
  });

  it('watches the registry', async () => {
    await node.registry.put('/watched/a', '1');
    const terminal = new KeptTerminal();
    Object.assign(terminal.env, withToken((await create('root')).token));
    const running = createProgram(terminal).run(['registry', 'watch', '/watched']);
    await eventually('the snapshot is there', () => terminal.lines.length === 2);
    await node.registry.put('/watched/b', '2');
    await eventually('the change is there', () => terminal.lines.length === 3);
    terminal.abort.abort();
    assert.equal(await running, 0);
    assert.match(terminal.lines.join('\n'), /^\/watched\/a = 1 .*\nend of snapshot .*\nput \/watched\/b = 2 /);
  });

  it('uses the keys and voters of the registry, given the permission', async () => {
    const env = withToken((await create('root')).token);
    for (const line of ['put /plant/a 1 --if-revision 0', 'put /plant/b 2', 'delete /plant/b']) {
      assert.equal((await run(`registry ${line}`, env)).code, 0, line);
    }
    assert.equal((await run('registry get /plant/a', env)).out, '1');
    assert.equal((await run('registry get /plant', env)).code, 3);
    assert.match((await run('registry ls /plant', env)).out, /^\/plant\/a = 1 .*$/);
    assert.match((await run('registry voters status', env)).out, /leader/);
    assert.match((await run('registry voters add 127.0.0.1:1', env)).notes, /no member/);
    assert.match(
      (await run('registry ls', withToken((await create('viewer')).token))).notes,
      /lacks the permission view/,
    );
  });

  it('sends no token in plaintext to another machine', async () => {
    // A name that the rules of DNS never resolve.
    const { code, notes } = await run('members --node http://console.invalid', { SCALEBUS_TOKEN: 'sbt_1' });
    assert.deepEqual([code, /use https/.test(notes)], [2, true]);
  });

  it('stores only a hash, which covers the permissions', async () => {
    const { id, token } = await create('root', { rights: { view: ['cluster'] } });
    const path = `/scalebus/tokens/${id}`;
    const value = (await node.registry.get(path))?.value ?? '';
    assert.ok(value.includes('cluster') && !value.includes(token.slice(-32)));
    assert.doesNotMatch(await client.as('root').text('registry'), /scalebus\/tokens/);
    assert.equal(await client.as('root').status('registry/put', { path, value }), 403);
    assert.equal(await bearer(token).status('members'), 200);
    await node.registry.put(path, value.replace('cluster', '*'));
    await eventually('the token is refused', async () => (await bearer(token).status('members')) === 401);
  });

  it('denies access to the tokens of others, and new tokens, to a user or token without the permission', async () => {
    const limited = await create('root', { rights: { view: ['cluster'] } });
    assert.equal(await bearer(limited.token).status('tokens/create', { label: 'wider' }), 403);
    assert.equal((await bearer(limited.token).json<unknown[]>('tokens')).length, 1);
    assert.doesNotMatch(await client.as('viewer').text('tokens'), /root/);
    assert.equal(await client.as('viewer').status('tokens/revoke', { id: limited.id }), 404);
    await client.as('root').text('tokens/revoke', { id: (await create('viewer')).id });
  });

  it('keeps the process of a command alive while it waits between two requests', async () => {
    const programs = new Programs();
    try {
      const top = programs.runCommand('top', ['top', '--once'], { ...withToken((await create('root')).token) });
      assert.equal(await top.exit(90_000), 0);
      await top.until(/members of/);
    } finally {
      await programs.stop();
    }
  });

  it('refuses a token that has expired', async () => {
    const { token } = await create('root', { lifeMs: 1 });
    await eventually('it has expired', async () => (await bearer(token).status('members')) === 401);
  });

  it('honours a token and its revocation on another node', async () => {
    const other = await consoles.start({ key: clusterKey, accounts }, { accounts: true });
    const { id, token } = await create('root');
    const there = bearer(token, other.client.url);
    await eventually('the token counts', async () => (await there.status('members')) === 200);
    const live = await there.send('live?topic=/quiet');
    await client.as('root').text('tokens/revoke', { id });
    assert.match(await live.text(), /the login has ended/);
  });

  it('rate-limits and records invalid tokens, and still accepts a valid one', async () => {
    const { token } = await create('root');
    assert.equal(await bearer(token).status('members'), 200);
    const statuses = new Set<number>();
    for (let count = 0; count < 250 && !statuses.has(429); count += 1) {
      statuses.add(await bearer(`sbt_${String(count).padStart(12, '0')}_${'0'.repeat(64)}`).status('members'));
    }
    assert.deepEqual([...statuses], [401, 429]);
    assert.equal(await bearer(token).status('members'), 200);
    assert.match(await bearer(token).text('audit?search=unknown'), /unknown token/);
  });
});
