/** A node of the release 23bcc59 meets documents in the spellings of today. It must refuse them, and never read them as something else. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import type { CommandResult } from './run-command.ts';
import { loadPackage, loadSources, quiet } from './product.ts';

describe(`${earlyRelease} with documents of the current version`, function newSpellings() {
  this.timeout(180_000);
  const nodes: ClusterNode[] = [];
  let old: ClusterNode;
  let today: ClusterNode;

  before(async function start() {
    needRelease(this, earlyRelease);
    process.env['ACCOUNT_OF_TEST'] = 'the real long secret 1234';
    const common = { port: 0, joinTimeoutMs, logger: quiet, label: `spellings-${process.pid}` };
    today = (await loadSources(todayFolder)).createNode({ ...common, name: 'today', seeds: [], registry: true });
    nodes.push(today);
    await today.start();
    old = (await loadPackage(buildRelease(earlyRelease))).createNode({
      ...common,
      name: 'old',
      seeds: [today.address],
      registry: { voters: [today.address] },
    });
    nodes.push(old);
    await old.start();
    await eventually(
      'both nodes report',
      async () => (await today.resources.status()).filter(({ state }) => state === 'ready').length === 2,
    );
  });
  after(async () => {
    Reflect.deleteProperty(process.env, 'ACCOUNT_OF_TEST');
    for (const node of nodes.toReversed()) await node.stop();
  });

  const apply = (node: ClusterNode, text: string) => node.resources.apply([{ file: 'f', text }]);
  const account = (key: string): string => `kind: account\nname: e\nkey: ${key}\n`;

  it('fails on a placeholder that works on a current node', async () => {
    const { revision } = await apply(today, account('${ACCOUNT_OF_TEST}'));
    const reports = new Map((await today.resources.wait(revision)).map((one) => [one.node, one]));
    assert.equal(reports.get('today')?.state, 'ready');
    assert.match(reports.get('old')?.resources[0]?.reason ?? '', /upgrade-this-node/);
    assert.equal(old.parts.access.keyOf('e'), undefined);
  });

  it('rejects a placeholder when it checks or applies the document', async () => {
    await assert.rejects(
      apply(today, `${account('${ADMIN_PASSWORD_OF_TEST}')}nodes: [old]`),
      /not ADMIN_PASSWORD_OF_TEST/,
    );
    for (const [kind, fields] of [
      ['bridge', 'server: tcp://127.0.0.1:1\nforwards: [/a]\npassword: ${OTHER}'],
      ['listener', 'connect: mqtt://127.0.0.1:1\npassword: ${OTHER}'],
      ['mqtt-broker', "logins: [{ kind: http, url: 'http://127.0.0.1:1/?k=${OTHER}' }]"],
      ['rule', "from: /a\nnotify: { text: a, mail: { server: 'smtp://m', password: '${OTHER}', from: a@b, to: a@b } }"],
    ]) {
      await assert.rejects(apply(today, `kind: ${kind}\nname: x\nnodes: [old]\n${fields}`), /begins? with .*OTHER/);
    }
    await assert.rejects(apply(old, `${account('${ACCOUNT_OF_TEST}')}nodes: [today]`), /upgrade all nodes/);
  });

  async function applyThrough({ address }: ClusterNode, text: string): Promise<CommandResult> {
    const folder = await mkdtemp(join(tmpdir(), 'scalebus-spellings-'));
    try {
      const file = join(folder, 'f.yaml');
      await writeFile(file, text);
      return await (await loadSources(todayFolder)).run('apply', '-f', file, '--node', address);
    } finally {
      await rm(folder, { recursive: true });
    }
  }

  const bridge = (password: string): string =>
    `kind: bridge\nname: b\nnodes: [old]\nserver: tcp://127.0.0.1:1\nforwards: [/a]\npassword: ${password}\n`;

  it('leaves a placeholder to the current node when the current CLI is connected to it', async () => {
    assert.match((await applyThrough(old, bridge('${BRIDGE_A}'))).errors, /upgrade-this-node/);
    assert.match((await applyThrough(old, bridge('${OTHER}'))).errors, /begin with BRIDGE_, not OTHER/);
    const text = 'kind: account\nname: f\nnodes: [today]\nkey: ${ACCOUNT_OF_TEST}\n';
    assert.match((await applyThrough(old, text)).out, /account\/f/);
    assert.deepEqual(await today.resources.get('bridge'), []);
  });

  it('gets only documents without placeholders from the current CLI if the cluster has no newer node', async () => {
    const options = { port: 0, logger: quiet, label: `alone-${process.pid}`, name: 'old', seeds: [], registry: true };
    const alone = (await loadPackage(buildRelease(earlyRelease))).createNode(options);
    nodes.push(alone);
    await alone.start();
    const login = (fields: string): string => `kind: mqtt-broker\nname: m\nnodes: [away]\nlogins: [{ ${fields} }]`;
    for (const text of [
      ...['${BRIDGE_A}', '${other}', '${OTHER:-a}', '${OTHER', 'a$${b'].map(bridge),
      bridge('a').replace('//', '//me:${BRIDGE_A}@'),
      account('${ACCOUNT_WITH_A_LONG_NAME}'),
      login("kind: http, url: 'http://127.0.0.1:1/?k=${BROKER_A}'"),
      login("kind: http, url: 'http://127.0.0.1:1', headers: { a: { env: BROKER_A } }"),
      'kind: listener\nname: l\nconnect: mqtt://127.0.0.1:1\npassword: ${LISTENER_A}',
      "kind: rule\nname: r\nfrom: /a\nnotify: { text: a, mail: { server: 'smtp://127.0.0.1:1', user: u, password: '${A}', from: a@b, to: a@b } }",
    ]) {
      assert.match((await applyThrough(alone, text)).errors, /f\.yaml:1: .* no node reads variables .* upgrade/, text);
    }
    assert.deepEqual(await alone.resources.get(), []);
    for (const text of [
      bridge('a${!'),
      bridge('{ env: BRIDGE_A }'),
      login("kind: sql, database: 'postgres://127.0.0.1:1/a', query: 'select ${username}'"),
      "kind: rule\nname: r\nfrom: /a/{id}\nhttp: { url: 'http://127.0.0.1:1/${id}' }",
      'kind: config\nname: c\nvalue:\n  password: ${A}',
    ]) {
      const { exitCode, errors } = await applyThrough(alone, text);
      assert.equal(exitCode, 0, errors);
    }
  });

  for (const [kind, fields] of [
    ['stream', 'retention: { age: 30d }'],
    ['stream', 'retention: { bytes: 1GB }'],
    ['account', 'key: { env: ACCOUNT_OF_TEST }'],
    ['mqtt-broker', 'idle: 5m'],
    ['mqtt-broker', "logins: [{ kind: http, url: 'http://127.0.0.1:1', headers: { a: { env: BROKER_A } } }]"],
    ['listener', 'connect: mqtt://127.0.0.1:1\npassword: ${LISTENER_A}'],
    ['bridge', 'server: tcp://127.0.0.1:1\nforwards: [/a]\npassword: ${BRIDGE_A}'],
  ]) {
    it(`refuses ${kind} with ${JSON.stringify(fields)}`, async () => {
      const diff = (node: string) =>
        today.resources.diff([{ file: 'f', text: `kind: ${kind}\nname: x\nnodes: [${node}]\n${fields}` }]);
      assert.equal((await diff('today')).length, 1);
      await assert.rejects(diff('old'), { code: 'invalid-options' });
    });
  }
});
