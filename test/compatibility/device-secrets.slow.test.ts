/** Issued and rotated secrets of devices beside a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import { textToBytes } from '../../src/base/text.ts';
import type { ClusterNode } from '../../src/index.ts';
import { eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, quiet } from './product.ts';

async function logIn({ devices }: ClusterNode, user: string, password: string): Promise<string> {
  const attempt = {
    user,
    password: textToBytes(password),
    clientId: 'b',
    certificate: undefined,
    remote: '127.0.0.1:1',
  };
  return (await devices.authenticate(attempt)).kind;
}

describe(`${earlyRelease} and rotated secrets`, function rotatedSecrets() {
  this.timeout(240_000);
  const nodes: ClusterNode[] = [];

  before(function start() {
    needRelease(this, earlyRelease);
  });
  after(async () => {
    for (const node of nodes.toReversed()) await node.stop();
  });

  it('accepts only the new secret, ends an overlap when it sets a secret, and blocks rotation on other nodes', async () => {
    const [released, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
    const common = { port: 0, joinTimeoutMs, logger: quiet, label: `device-secrets-${process.pid}` };
    const node = today.createNode({ ...common, name: 'a', seeds: [] });
    nodes.push(node);
    await node.start();
    // Enough that each node owns some.
    const names = Array.from({ length: 12 }, (_, index) => `boiler/b${index}`);
    for (const name of names) {
      await node.devices.put(name, { secrets: { password: 'first' } });
      await node.devices.rotate(name, { secret: 'second' });
    }
    const old = released.createNode({ ...common, name: 'b', seeds: [node.address] });
    nodes.push(old);
    await old.start();
    await eventually(
      'the old node has the directory',
      async () => (await logIn(old, 'boiler/b0', 'second')) === 'admitted',
    );
    await eventually('it is known', () => node.rpc.instances('scalebus.device-holder').length === 2);
    await assert.rejects(node.devices.rotate('boiler/b0'), { code: 'incompatible' });
    for (const name of names) {
      const kinds = [
        await logIn(node, name, 'first'),
        await logIn(old, name, 'first'),
        await logIn(old, name, 'second'),
      ];
      assert.deepEqual(kinds, ['admitted', 'refused', 'admitted']);
      await old.devices.put(name, { secrets: { password: 'third' } });
      assert.deepEqual([await logIn(node, name, 'first'), await logIn(node, name, 'third')], ['refused', 'admitted']);
    }
  });
});
