/** What an operator sees of a cluster with a node of each release and a node of today. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readField } from '../../src/base/errors.ts';
import { type ClusterNode, packageVersion } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { releases, releasesWithPartitions, selectBuilds, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

for (const release of selectBuilds(releases)) {
  describe(`the versions in a mixed cluster with ${release}`, function versions() {
    this.timeout(180_000);
    const nodes: ClusterNode[] = [];
    const isUnnumbered = !releasesWithPartitions.includes(release);
    let oldVersion: string;
    let old: Product;
    let today: Product;

    before(async function start() {
      needRelease(this, release);
      old = await loadPackage(buildRelease(release));
      oldVersion = isUnnumbered ? '0.1.0' : old.packageVersion;
      today = await loadSources(todayFolder);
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
        assert.deepEqual(
          Object.fromEntries(members.map((one) => [readField(one, 'name'), readField(one, 'version')])),
          { old: oldVersion, today: packageVersion },
        );
      }
    });

    it('allow changing the log level on each node that supports it, and name the others', async () => {
      for (const { name, address } of nodes) {
        const { out, errors } = await today.run('log', 'level', 'debug', '--node', address);
        if (!isUnnumbered) {
          assert.match(out, /^old +has a logger of its program\ntoday +has a logger of its program\n$/);
          continue;
        }
        assert.equal(out, name === 'old' ? '' : 'today  has a logger of its program\n');
        assert.match(errors, /node old: its release has no log level/);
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

    // The console of 2ec91f2 has no logins for commands, and no route for doctor.
    for (const [at, name] of release === '2ec91f2' ? [] : ['old', 'today'].entries()) {
      it(`cause one warning in doctor through the console of ${name}`, async () => {
        const { createConsole } = name === 'old' ? old : today;
        const server = createConsole(nodes[at] ?? assert.fail(name), { listen: '127.0.0.1:0' });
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

    it(`${isUnnumbered ? 'do not change' : 'are in'} the table of the old command`, async () => {
      for (const { address } of nodes) {
        const words = [join(buildRelease(release), 'dist/cli/main.js'), 'members', '--node', address];
        const { stdout: out } = await promisify(execFile)(process.execPath, words);
        assert.match(out, /^today .*alive/m);
        assert.equal(out.includes(packageVersion), !isUnnumbered, out);
      }
    });
  });
}
