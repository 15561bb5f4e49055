import assert from 'node:assert/strict';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { alarmToLine } from '../../../../src/features/rules/commands/alarm-lines.ts';
import { ReceiverSite, receiverOf, ruleOf } from './receiver-site.ts';

describe('the message about the end of an acknowledged alarm @slow', () => {
  it('tells who has acknowledged it from who has cleared it', async () => {
    const { plant, posted } = await ReceiverSite.start();
    await plant.apply(ruleOf('leak'), receiverOf('ops'));
    await plant.pass(5000);
    const node = plant.node('a');
    const alarms = clusterAlarms(node);
    const keys = ['k1', 'k2', 'k3'];
    for (const key of keys) node.bus.publish(`/leak/${key}`, 1);
    await plant.pass(60_000);
    for (const key of keys) await plant.settle(alarms.acknowledge({ rule: 'leak', key, by: 'ann', note: 'coming' }));
    node.bus.publish('/leak/k1', 0);
    await plant.settle(alarms.clear({ rule: 'leak', key: 'k2', by: 'ann', note: 'fixed' }));
    await plant.settle(alarms.clear({ rule: 'leak', key: 'k3' }));
    await plant.pass(400_000);
    const text = posted.map((one) => one.text).join('\n');
    assert.match(text, /k1.*, was warning, acknowledged by ann, coming$/m);
    assert.match(text, /k2.*, was warning, by ann, fixed$/m);
    assert.match(text, /k3.*, was warning, acknowledged by ann, coming$/m);
    const ended = await plant.settle(alarms.clear({ rule: 'leak', key: 'k1' }));
    assert.deepEqual([ended.by, ended.note], ['ann', 'coming']);
    assert.match(alarmToLine(ended), /cleared, seen by ann/);
  });
});
