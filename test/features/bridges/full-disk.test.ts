import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import { runRuleText } from '../rules/cluster-rules.ts';
import { BridgeLab } from './bridge-lab.ts';

describe('a bridge on a full disk', function () {
  this.timeout(120_000);

  function concerns(lab: BridgeLab): string[] {
    return healthOf(lab.node)
      .listRaisedWarnings()
      .flatMap(({ kind, subject }) => (subject.startsWith('bridge up') ? kind : []));
  }

  it('warns that it refuses messages, and resumes when there is space', async () => {
    const lab = await new BridgeLab().open();
    const { faults } = lab.cluster.disk('a');
    faults.totalBytes = 1;
    await lab.cluster.pass(6000);
    lab.publish(1);
    await lab.cluster.pass(6000);
    assert.deepEqual(concerns(lab), ['stopped']);
    faults.totalBytes = healthyDisk().totalBytes;
    await lab.cluster.pass(6000);
    lab.publish(1);
    await lab.cluster.until(() => lab.texts.includes('2'));
    assert.deepEqual(concerns(lab), []);
  });

  it('warns that it has no queue, and creates it when there is space', async () => {
    const lab = await new BridgeLab().open();
    const { faults } = lab.cluster.disk('a');
    faults.totalBytes = 1;
    await lab.cluster.pass(6000);
    await lab.apply({}, 'up2');
    assert.deepEqual(concerns(lab), ['stopped']);
    faults.totalBytes = healthyDisk().totalBytes;
    await lab.cluster.pass(10_000);
    assert.deepEqual(concerns(lab), []);
    lab.publish(1);
    await lab.cluster.until(() => lab.texts.length === 2);
  });

  it('frees the space of delivered messages, although it cannot store its position @slow', async () => {
    const lab = await new BridgeLab().open({ queue: { bytes: 0x80_0000 } });
    const { faults, names } = lab.cluster.disk('a');
    const { cluster, node, targets } = lab;
    const servers = targets.map((_, index) => `t${index}`);
    cluster.network.faults.partition(['a'], servers);
    for (let count = 0; count < 450; count += 1) {
      await cluster.settle(node.bridges.send('up', '/plant/1', 'x'.repeat(9000)));
    }
    faults.totalBytes = names.usedBytes;
    await cluster.pass(6000);
    cluster.network.faults.heal();
    await cluster.until(() => lab.texts.length >= 450);
    await cluster.pass(15_000);
    await cluster.settle(node.bridges.send('up', '/plant/1', 'last'));
  });

  it('forwards the pending outputs of a stateful rule when there is space again', async () => {
    const lab = await new BridgeLab().open();
    const rule = '{ name: pair, from: /in, window: 1s, aggregate: { samples: count }, to: /plant/pair }';
    await lab.cluster.settle(runRuleText(lab.node, rule));
    await lab.cluster.pass(2000);
    const { faults } = lab.cluster.disk('a');
    faults.totalBytes = 1;
    lab.node.bus.publish('/in', 1);
    await lab.cluster.pass(40_000);
    assert.equal(lab.texts.length, 0);
    faults.totalBytes = healthyDisk().totalBytes;
    await lab.cluster.until(() => lab.texts.length === 1);
  });
});
