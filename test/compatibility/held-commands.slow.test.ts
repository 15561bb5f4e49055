/** A rollback while a rule holds a command for the backlog of an edge. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { outdatedHeader, receivedHeader } from '../../src/cluster/access/system-names.ts';
import type { ClusterNode } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { previousRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const rule = `
name: leak
from: /device/leak/{device}/message/property/report
each: device
alarm: { raise: value.properties.wet }
command: { product: valve, device: '{device}', name: close }
`;

describe(`a command that waits for the backlog of an edge, after a rollback to ${previousRelease}`, function rollback() {
  this.timeout(180_000);
  const label = drawLabel();
  const seen: string[] = [];
  let folder = '';
  let running: ClusterNode | undefined;
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-held-'))));
  after(async () => {
    await running?.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product): Promise<ClusterNode> {
    const node = product.createNode({ name: 'hub', port: 0, data: join(folder, 'data'), label, logger: quiet });
    running = node;
    await node.start();
    node.bus.subscribe('/alarm/leak/*', () => void seen.push('alarm'));
    node.bus.respond('/device/valve/k1/command/close', () => seen.push('command'));
    const file = join(folder, 'leak.yaml');
    writeFileSync(file, rule);
    await product.startRules(node, [file]);
    return node;
  }

  it('is sent by the earlier release', async function sends() {
    needRelease(this, previousRelease);
    const node = await start(await loadSources(todayFolder));
    const headers = { [outdatedHeader]: 'all', [receivedHeader]: String(Date.now() - 60_000) };
    node.bus.publish('/device/leak/k1/message/property/report', { properties: { wet: true } }, { headers });
    await eventually('the alarm is published', () => seen.length > 0);
    await node.stop();
    assert.deepEqual(seen, ['alarm']);

    await start(await loadPackage(buildRelease(previousRelease)));
    await eventually('the command is sent', () => seen.includes('command'));
  });
});
