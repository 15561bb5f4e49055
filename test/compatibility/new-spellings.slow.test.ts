/** A node of the recorded release meets documents in the spellings of today. It must refuse them, and never read them as something else. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../src/index.js';
import { eventually } from '../integration/process-fixture.js';
import { recordedRelease, todayFolder } from './history.js';
import { buildRelease, needRelease } from './old-release.js';
import { loadPackage, loadSources, quiet } from './product.js';

describe(`${recordedRelease} and the documents of today`, function newSpellings() {
  this.timeout(180_000);
  const nodes: ClusterNode[] = [];
  let old: ClusterNode;
  let today: ClusterNode;

  before(async function start() {
    needRelease(this, recordedRelease);
    process.env['ACCOUNT_OF_TEST'] = 'the real long secret 1234';
    const common = { port: 0, logger: quiet, label: `spellings-${process.pid}` };
    today = (await loadSources(todayFolder)).createNode({ ...common, name: 'today', seeds: [], registry: true });
    nodes.push(today);
    await today.start();
    old = (await loadPackage(buildRelease(recordedRelease))).createNode({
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

  it('fails at a placeholder, which works on the node of today', async () => {
    const { revision } = await apply(today, account('${ACCOUNT_OF_TEST}'));
    const reports = new Map((await today.resources.wait(revision)).map((one) => [one.node, one]));
    assert.equal(reports.get('today')?.state, 'ready');
    assert.match(reports.get('old')?.resources[0]?.reason ?? '', /upgrade-this-node/);
    assert.equal(old.parts.access.keyOf('e'), undefined);
  });

  it('does not let a placeholder pass when it checks or applies the document', async () => {
    await assert.rejects(
      apply(today, `${account('${ADMIN_PASSWORD_OF_TEST}')}nodes: [old]`),
      /not ADMIN_PASSWORD_OF_TEST/,
    );
    await assert.rejects(apply(old, `${account('${ACCOUNT_OF_TEST}')}nodes: [today]`), /upgrade all nodes/);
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
