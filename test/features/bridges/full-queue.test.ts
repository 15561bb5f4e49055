import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import type { KeepOutcome } from '../../../src/state/sinks/api.ts';
import { nodeSinksOf } from '../../../src/state/sinks/api/node-sinks-of.ts';
import { runRuleText } from '../rules/cluster-rules.ts';
import { BridgeLab } from './bridge-lab.ts';

const upTo = (length: number): string[] => Array.from({ length }, (_, index) => String(index + 1));

async function openPaused(queue: object): Promise<BridgeLab> {
  const lab = await new BridgeLab().open({ queue });
  await lab.cluster.settle(lab.node.bridges.pause('up'));
  return lab;
}

/** Publishes as a gateway does for a device, which is acknowledged only after the outcome `kept`. */
function report({ node }: BridgeLab, value: unknown): Promise<KeepOutcome> {
  return nodeSinksOf(node).keep('/plant/1', value);
}

async function reportAll(lab: BridgeLab, values: readonly unknown[]): Promise<string[]> {
  const outcomes = await lab.cluster.settle(Promise.all(values.map((value) => report(lab, value))));
  return outcomes.map(({ kind }) => kind);
}

function listWarnings({ node }: BridgeLab): string[] {
  return healthOf(node)
    .listRaisedWarnings()
    .map(({ kind, message, remedy }) => `${kind}: ${message} ${remedy}`);
}

describe('a full queue of a bridge', function () {
  this.timeout(120_000);

  it('withholds the acknowledgement of reports, deletes nothing, and does not keep them from rules', async () => {
    const lab = await openPaused({ messages: 3 });
    const { cluster, node } = lab;
    const outputs: unknown[] = [];
    node.bus.subscribe('/hot', ({ value }) => void outputs.push(value));
    await cluster.settle(runRuleText(node, '{ name: hot, from: /plant/1, where: value > 3, to: /hot }'));
    assert.deepEqual(await reportAll(lab, [1, 2, 3]), ['kept', 'kept', 'kept']);
    const refused = report(lab, 4);
    assert.ok((await lab.time(() => outputs.length > 0)) < 1000);
    assert.equal((await cluster.settle(refused)).kind, 'retry');
    assert.equal((await lab.info()).intake.missed, 0, 'a report that its device resends is not missed');

    await cluster.settle(node.bridges.resume('up'));
    assert.deepEqual(await reportAll(lab, [4]), ['kept']);
    await cluster.until(() => lab.texts.length === 4);
    assert.deepEqual(lab.texts, upTo(4));
  });

  it('rejects send, and counts plain events as missed', async () => {
    const lab = await openPaused({ messages: 1 });
    lab.publish(3);
    await lab.cluster.pass(100);
    assert.equal((await lab.info()).intake.missed, 2);
    await assert.rejects(lab.cluster.settle(lab.node.bridges.send('up', '/plant/1', 4)), { code: 'disk-full' });
    assert.match(listWarnings(lab).join(), /stopped: it has refused the last messages.*drop-oldest/);
  });

  it('keeps the order of the reports that wait while it drains', async () => {
    const names = ['a', 'b', 'c'];
    const lab = await new BridgeLab(names).open({ rate: 300, queue: { messages: 50 } });
    // On slow disks, the queue gets space while one batch is being refused and the next one already waits.
    for (const name of names) lab.cluster.disk(name).faults.delayMaxMs = 50;
    const outcomes: Promise<KeepOutcome>[] = [];
    for (let value = 1; value <= 400; value += 1) {
      outcomes.push(report(lab, value));
      await lab.cluster.pass(5);
    }
    await lab.cluster.settle(Promise.all(outcomes));
    await lab.cluster.pass(1000);
    assert.deepEqual(lab.texts, upTo(400));
  });

  for (const queue of [{ messages: 10 }, { bytes: 100_000 }]) {
    it(`warns when it is half full, until it has drained: ${JSON.stringify(queue)}`, async () => {
      const lab = await openPaused(queue);
      const text = 'x'.repeat(10_000);
      await reportAll(lab, [text, text, text, text]);
      await lab.cluster.pass(2000);
      assert.deepEqual(listWarnings(lab), []);
      await reportAll(lab, [text]);
      await lab.cluster.pass(2000);
      assert.match(listWarnings(lab).join(), /^at-risk: it is 5\d % full.*queue\.bytes.*drop-oldest/);
      await lab.cluster.settle(lab.node.bridges.resume('up'));
      await lab.cluster.pass(2000);
      assert.deepEqual(listWarnings(lab), []);
    });
  }

  for (const release of [{ messages: 10 }, { messages: 3, whenFull: 'drop-oldest' }]) {
    it(`accepts the waiting reports after a change to ${JSON.stringify(release)}`, async () => {
      const lab = await openPaused({ messages: 3 });
      await reportAll(lab, [1, 2, 3]);
      const waiting = report(lab, 4);
      await lab.cluster.pass(12_000);
      await lab.apply({ queue: release });
      assert.equal((await lab.cluster.settle(waiting)).kind, 'kept');
      await lab.cluster.pass(2000);
      assert.deepEqual(listWarnings(lab), []);
    });
  }

  it('refuses with its messages intact, if it was stored with drop-oldest and the file does not ask for that', async () => {
    const lab = await openPaused({ messages: 3, whenFull: 'drop-oldest' });
    const { cluster } = lab;
    await reportAll(lab, [1, 2, 3]);
    await cluster.settle(cluster.stop('a'));
    await cluster.startAll({ data: 'data' });
    await lab.apply({ queue: { messages: 3 } });
    assert.deepEqual(await reportAll(lab, [4]), ['retry']);
    await cluster.settle(lab.node.bridges.resume('up'));
    await cluster.pass(2000);
    assert.deepEqual(lab.texts, upTo(3));
  });
});
