import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { BridgeLab } from './bridge-lab.ts';

const names = ['a', 'b', 'c'];

async function readReplication({ cluster, node }: BridgeLab, stream = 'bridge.up'): Promise<unknown[]> {
  await cluster.pass(8000);
  const { definition } = await cluster.settle((await cluster.settle(node.streams.open(stream))).info());
  return [definition.copies, definition.strict === true];
}

describe('the replicated queue of a bridge', function () {
  this.timeout(120_000);

  it('is strict unless its file says whenSplit: both, and so are its dead letters', async () => {
    const forwards = [{ from: '/plant/**', value: 'value.missing.field' }];
    const lab = await new BridgeLab(names).open({ whenSplit: 'both', queue: { copies: 2 } });
    assert.deepEqual(await readReplication(lab), [2, false]);
    await lab.apply({ queue: { copies: 2 }, forwards });
    assert.deepEqual(await readReplication(lab), [2, true]);
    lab.publish(1);
    await lab.cluster.pass(2000);
    assert.deepEqual(await readReplication(lab, 'bridge.up.dead'), [2, true]);
    await lab.apply({ whenSplit: 'both' });
    assert.deepEqual(await readReplication(lab), [3, false]);
    await lab.apply({});
    assert.deepEqual(await readReplication(lab), [3, true]);
  });

  it('names what is missing on a lone node, and keeps its messages until the file is changed', async () => {
    const lab = await new BridgeLab().open({ whenSplit: 'both', queue: { copies: 2 } });
    const listWarnings = (): string[] =>
      healthOf(lab.node)
        .listRaisedWarnings()
        .map(({ message }) => message);
    await lab.apply({ queue: { copies: 2 } });
    assert.match(listWarnings().join(), /needs two nodes with a data directory.*queue\.copies: 1/);
    lab.publish(1);
    await lab.apply({ queue: { copies: 1 } });
    await lab.cluster.until(() => lab.texts.length === 1);
    assert.deepEqual(listWarnings(), []);
  });
});
