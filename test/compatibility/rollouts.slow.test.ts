/** A rollout runs while the cluster still has a node of the release 23bcc59. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import mqtt from 'mqtt';
import type { ClusterNode } from '../../src/index.ts';
import { drawLabel, eventually } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { earlyRelease, todayFolder } from './history.ts';
import { buildRelease, needRelease } from './old-release.ts';
import { loadPackage, loadSources, quiet } from './product.ts';

describe(`a rollout in a cluster with a node of ${earlyRelease}`, function mixedRollout() {
  this.timeout(180_000);
  const ends: (() => unknown)[] = [];
  after(async () => {
    for (const end of ends.toReversed()) await end();
  });

  it('is applied through that node, and updates a device at its broker', async function update() {
    needRelease(this, earlyRelease);
    const [old, today] = [await loadPackage(buildRelease(earlyRelease)), await loadSources(todayFolder)];
    const data = mkdtempSync(join(tmpdir(), 'scalebus-rollouts-'));
    ends.push(() => rmSync(data, { recursive: true }));
    const options = { port: 0, joinTimeoutMs, label: drawLabel(), logger: quiet };
    const start = async (node: ClusterNode): Promise<ClusterNode> => {
      ends.push(() => node.stop());
      await node.start();
      return node;
    };
    const leader = await start(today.createNode({ ...options, name: 'new', seeds: [], data, registry: true }));
    const other = await start(old.createNode({ ...options, name: 'old', seeds: [leader.address] }));
    const broker = old.createMqttBroker(other, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', { clientId: 'l1', reconnectPeriod: 0 });
    ends.push(() => device.endAsync());
    const say = (kind: string, value: object): unknown => device.publish(`lamp/l1/${kind}`, JSON.stringify(value));
    device.on('message', (_topic, payload) => {
      const { id, input } = JSON.parse(String(payload));
      say('reply', { id, output: null });
      say('event/firmware', { id: input.id, state: 'installing' });
    });
    await device.subscribeAsync('lamp/l1/command/+');
    say('report', { firmware: '1' });
    await leader.files.put('lamp.bin', new Uint8Array(10));
    await eventually('both run resources', () => other.rpc.instances('scalebus.resources').length === 2);
    const text = "{ kind: rollout, name: two, product: lamp, file: lamp.bin, version: '2' }";
    const reports = await leader.resources.wait((await other.resources.apply([{ file: 'two.yaml', text }])).revision);
    assert.deepEqual(
      reports.map(({ state }) => state),
      ['ready', 'ready'],
    );
    await eventually('it installs', async () => (await leader.rollouts.status('two')).devices.installing === 1);
    say('report', { firmware: '2' });
    await eventually('it is done', async () => (await leader.rollouts.status('two')).state === 'done');
  });
});
