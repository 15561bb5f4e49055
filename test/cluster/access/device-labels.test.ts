import assert from 'node:assert/strict';
import { DeviceLabels } from '../../../src/cluster/access/device-labels.ts';

describe('the labels that permissions depend on', () => {
  it('are reported only when they change', () => {
    const labels = new DeviceLabels();
    const seen: unknown[] = [];
    labels.listen((device) => seen.push(labels.get(device)));
    const [first, second, third] = [{ site: 'north' }, { site: 'north', floor: '1' }, { site: 'south', floor: '1' }];
    for (const one of [first, { ...first }, second, { floor: '1', site: 'north' }, third]) labels.set('fan/f1', one);
    for (const device of ['fan/f2', 'fan/f1', 'fan/f1']) labels.delete(device);
    assert.deepEqual(seen, [first, second, third, undefined]);
  });
});
