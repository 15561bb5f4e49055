/** A cluster of the release 23bcc59 gets a data key, node by node. */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { textToBytes } from '../../src/base/text.ts';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, quiet } from './product.ts';

const dataKey = 'a data key with 32 characters or more';

async function logIn(node: ClusterNode, id: number): Promise<string> {
  const password = textToBytes(`PLANTED ${id}`);
  return (
    await node.devices.authenticate({
      user: `boiler/b${id}`,
      password,
      clientId: 'b',
      certificate: undefined,
      remote: '127.0.0.1:1',
    })
  ).kind;
}

async function plant(node: ClusterNode, id: number): Promise<void> {
  await node.devices.put(`boiler/b${id}`, { secrets: { password: `PLANTED ${id}` } });
  const text = `kind: account\nname: e${id}\nkey: PLANTED key of an edge`;
  const reports = await node.resources.wait((await node.resources.apply([{ file: 'f', text }])).revision);
  assert.deepEqual(new Set(reports.map(({ state }) => state)), new Set(['ready']));
}

describe(`${earlyRelease} and the data key`, function dataKeys() {
  this.timeout(240_000);
  const nodes: ClusterNode[] = [];
  let folder = '';

  before(function start() {
    folder = mkdtempSync(join(tmpdir(), 'data-key-'));
    needRelease(this, earlyRelease);
  });
  after(async () => {
    for (const node of nodes.toReversed()) await node.stop();
    rmSync(folder, { recursive: true });
  });

  const findPlain = (): readonly string[] =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(
      (name) => statSync(join(folder, name)).isFile() && readFileSync(join(folder, name)).includes('PLANTED'),
    );

  it('keeps working while it is a member, and its files are encrypted after its upgrade', async () => {
    const [released, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
    const start = async (node: ClusterNode): Promise<ClusterNode> => {
      nodes.push(node);
      await node.start();
      return node;
    };
    const common = { port: 0, joinTimeoutMs, logger: quiet, label: `data-key-${process.pid}` };
    const voter = { ...common, name: 'a', data: join(folder, 'a'), registry: true };
    const old = await start(released.createNode({ ...voter, seeds: [] }));
    await plant(old, 1);
    const other = await start(
      today.createNode({ ...common, name: 'b', data: join(folder, 'b'), seeds: [old.address], dataKey }),
    );
    for (const id of [2, 3, 4]) await plant(other, id);
    for (const id of [1, 2, 3, 4]) assert.equal(await logIn(old, id), 'admitted');
    assert.notDeepEqual(findPlain(), []);

    await old.stop();
    const port = Number(old.address.split(':')[1]);
    const updated = await start(today.createNode({ ...voter, port, seeds: [other.address], dataKey }));
    await updated.devices.count();
    const isComplete = async (): Promise<boolean> =>
      (await other.resources.status()).every(
        ({ state, concerns = [] }) =>
          state === 'ready' && !concerns.some(({ subject }) => subject.startsWith('secrets')),
      );
    await eventually('all secrets are encrypted', isComplete, 120_000);
    for (const id of [1, 2, 3, 4]) assert.equal(await logIn(updated, id), 'admitted');
    assert.notEqual(updated.parts.access.keyOf('e1'), undefined);
    for (const node of [other, updated]) await node.stop();
    assert.deepEqual(findPlain(), []);
  });
});
