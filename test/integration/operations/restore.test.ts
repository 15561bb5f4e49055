import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { createProgram } from '../../../src/cli/commands.ts';
import { resolveNodeConfig } from '../../../src/cli/node-config.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { ClusterNode, NodeOptions } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

async function scalebus(...words: readonly string[]): Promise<string> {
  const terminal = new KeptTerminal();
  const code = await createProgram(terminal).run(words);
  return [...terminal.lines, ...terminal.notes, `exit ${code}`].join('\n');
}

describe('the restore command', () => {
  const real = new RealBrokers();
  let original: ClusterNode;
  const start = async (folder: string, options: NodeOptions): Promise<ClusterNode> =>
    (await real.start({}, { data: real.file(folder), ...options })).node;
  const backUp = (): Promise<string> => scalebus('backup', real.file('backup'), '--node', original.address);
  const restore = (...flags: readonly string[]): Promise<string> =>
    scalebus('restore', real.file('backup'), real.file('new'), ...flags);

  beforeEach(async () => {
    original = await start('old', { name: 'a', registry: true });
    await original.registry.put('/color', 'red');
  });

  it('creates a clone that needs its own label, and does not link to the original', async () => {
    await backUp();
    const label = /^label: (.*)/m.exec(await restore())?.[1] ?? assert.fail();
    await assert.rejects(start('new/a', { registry: true }), new RegExp(`option label: ${label}`));
    const copy = await start('new/a', { registry: true, label });
    assert.equal((await copy.registry.get('/color'))?.value, 'red');
    await assert.rejects(hostOf(copy).clusterParts.links.direct.dial(original.address), /other-cluster/);
    await assert.rejects(hostOf(original).clusterParts.links.direct.dial(copy.address), /other-cluster/);
  });

  it('gives a --single clone the key from SCALEBUS_KEY, and a broker that requires a login', async () => {
    await backUp();
    assert.match(await restore('--single'), /with your SCALEBUS_KEY.*\n.*the same SCALEBUS_KEY/);
    const key = 'the key of the original';
    const { node, mqtt } = resolveNodeConfig({ config: real.file('new/node.yaml') }, { SCALEBUS_KEY: key });
    assert.deepEqual([node.key, mqtt?.slots], [key, 4]);
    await assert.rejects(real.connect((await real.start(mqtt ?? assert.fail())).url), /Connection refused/);
  });

  it('refuses voters that could not elect a leader', async () => {
    await backUp();
    assert.match(await restore('--voter', 'x=127.0.0.1:1'), /must be nodes of the backup: a\nexit 2$/);
    assert.match(await restore('--voter', 'a=127.0.0.1:1', '--voter', 'b=127.0.0.1:2'), /1, 3 or 5.*\nexit 2$/);
  });

  it('detects a changed, an unlisted and a missing file, and then writes nothing', async () => {
    await backUp();
    const sums = readFileSync(real.file('backup/SHA256SUMS'), 'utf8');
    appendFileSync(real.file('backup/a/scalebus.json'), ' ');
    assert.match(await restore(), /a\/scalebus.json has a wrong checksum\nexit 1$/);
    real.file('backup/SHA256SUMS', sums.replace(/.*\.segment\n/, ''));
    assert.match(await restore(), /segment has no checksum\nexit 1$/);
    rmSync(real.file('backup/a/scalebus.json'));
    assert.match(await restore(), /is missing\nexit 1$/);
    assert.equal(existsSync(real.file('new')), false);
  });

  it('accepts a backup without backup.json, as 0.2.0 writes it', async () => {
    await backUp();
    rmSync(real.file('backup/backup.json'));
    real.file('backup/SHA256SUMS', readFileSync(real.file('backup/SHA256SUMS'), 'utf8').replace(/.*backup.json\n/, ''));
    assert.match(await restore(), /exit 0$/);
  });
});
