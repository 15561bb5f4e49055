/** What an operator sees of a cluster with a node of the previous release and a node of today. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readField } from '../../src/base/errors.ts';
import { type ClusterNode, packageVersion } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { buildRelease, needRelease, previousRelease } from './previous-release.ts';
import { loadRelease, loadToday, type Product, quiet } from './product.ts';
import { everybody } from '../console/everybody.ts';

describe(`the versions in a mixed cluster with ${previousRelease.version}`, function versions() {
  this.timeout(180_000);
  const nodes: ClusterNode[] = [];
  const oldVersion = previousRelease.version;
  let old: Product;
  let today: Product;

  before(async function start() {
    needRelease(this);
    old = await loadRelease();
    today = await loadToday();
    for (const [name, { createNode }] of Object.entries({ old, today })) {
      const node = createNode({ name, port: 0, seeds: nodes.map(({ address }) => address), logger: quiet });
      nodes.push(node);
      await node.start();
    }
    await eventually('each node knows the services of both', () =>
      nodes.every((node) => node.rpc.instances('scalebus.node').length === 2),
    );
  });
  after(() => Promise.all(nodes.map((node) => node.stop())));

  it('are in the member list, whichever node is queried', async () => {
    for (const { address } of nodes) {
      const { out } = await today.run('members', '--json', '--node', address);
      const members = out
        .trim()
        .split('\n')
        .map((line): unknown => JSON.parse(line));
      assert.deepEqual(Object.fromEntries(members.map((one) => [readField(one, 'name'), readField(one, 'version')])), {
        old: oldVersion,
        today: packageVersion,
      });
    }
  });

  it('allow changing the log level on each node', async () => {
    for (const { address } of nodes) {
      const { out } = await today.run('log', 'level', 'debug', '--node', address);
      assert.match(out, /^old +has a logger of its program\ntoday +has a logger of its program\n$/);
    }
  });

  it('cause one warning in doctor', async () => {
    const { out } = await today.run('doctor', ...nodes.flatMap(({ address }) => ['--seed', address]));
    assert.deepEqual(
      out
        .split('\n')
        .filter((line) => line.includes('versions in the cluster'))
        .map((line) => line.split(': ')[1]),
      [`${oldVersion} on old; ${packageVersion} on today`],
    );
    assert.match(out, /warning.*versions in the cluster/);
  });

  for (const [at, name] of ['old', 'today'].entries()) {
    it(`cause one warning in doctor through the console of ${name}`, async () => {
      const { createConsole } = name === 'old' ? old : today;
      const server = createConsole(nodes[at] ?? assert.fail(name), { listen: '127.0.0.1:0', ...everybody });
      await server.start();
      process.env['SCALEBUS_NODE'] = server.url;
      try {
        const { out } = await today.run('doctor');
        const lines = out.split('\n').filter((line) => line.includes('versions in the cluster'));
        assert.equal(lines.length, 1, out);
        assert.match(lines.join(), new RegExp(`warning.*: ${oldVersion} on old; ${packageVersion} on today$`));
      } finally {
        delete process.env['SCALEBUS_NODE'];
        await server.stop();
      }
    });
  }

  it('are in the table of the old command', async () => {
    for (const { address } of nodes) {
      const words = [join(buildRelease(), 'dist/cli/main.js'), 'members', '--node', address];
      const { stdout: out } = await promisify(execFile)(process.execPath, words);
      assert.match(out, /^today .*alive/m);
      assert.ok(out.includes(packageVersion), out);
    }
  });
});
