/** Muted alarms with escalations in a cluster that gets a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Alarm, ClusterNode } from '../../src/index.ts';
import { placementOf } from '../../src/state/placement/feature.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, type Product, quiet } from './product.ts';

const keys = Array.from({ length: 24 }, (_, at) => `b${at}`);
const rule = 'name: hot\nfrom: /heat/{boiler}\neach: boiler\nalarm: { raise: value > 80 }\n';

describe(`mutes in a cluster with a node of ${earlyRelease}`, function mixed() {
  this.timeout(180_000);
  const running: ClusterNode[] = [];
  const label = drawLabel();
  let folder = '';
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-mutes-'))));
  after(async () => {
    for (const node of running.toReversed()) await node.stop();
    rmSync(folder, { recursive: true });
  });

  async function start(product: Product, name: string, text: string): Promise<ClusterNode> {
    const seeds = running.map(({ address }) => address);
    const node = product.createNode({ name, port: 0, seeds, joinTimeoutMs, label, logger: quiet });
    running.push(node);
    await node.start();
    const file = join(folder, `${name}.yaml`);
    writeFileSync(file, text);
    await product.startRules(node, [file]);
    return node;
  }

  it('are refused, and alarms that the old node owned during a mute are announced after it', async function visits() {
    needRelease(this, earlyRelease);
    const [today, earlier] = [await loadSources(todayFolder), await loadPackage(buildRelease(earlyRelease))];
    const node = await start(today, 'new', `${rule}escalate: [{ after: 1h, to: /page }]`);
    const alarms = today.clusterAlarms(node);
    const told: string[] = [];
    node.bus.subscribe('/alarm/hot/*', ({ value }) => {
      const { key, change } = value as Alarm;
      told.push(`${key} ${change}`);
    });
    const { id } = await alarms.mute({ rule: 'hot', forMs: 3_600_000 });
    for (const key of keys) node.bus.publish(`/heat/${key}`, 90);
    await eventually('all alarms are raised', async () => (await alarms.list()).alarms.length === keys.length);

    const old = await start(earlier, 'old', rule);
    const placement = await placementOf(node);
    const findOwn = (): string | undefined => keys.find((key) => placement.explain('rule/hot', key).owner === 'old');
    await eventually('the old node has its share', () => {
      return findOwn() !== undefined && keys.every((key) => placement.explain('rule/hot', key).state === 'placed');
    });
    await assert.rejects(alarms.mute({ rule: 'hot', forMs: 1000 }), { code: 'incompatible', message: /old/ });
    const ofOld = earlier.clusterAlarms(old);
    await eventually('it lists all alarms', async () => (await ofOld.list({})).alarms.length === keys.length);
    const seen = findOwn() ?? assert.fail();
    await ofOld.acknowledge({ rule: 'hot', key: seen });
    await eventually('the old node runs its actions', () => told.length > 0);
    await running.pop()?.stop();

    await alarms.unmute(id);
    await eventually('all alarms are announced', () => told.length > keys.length);
    assert.deepEqual(told.toSorted(), [`${seen} seen`, ...keys.map((key) => `${key} raised`)].toSorted());
  });
});
