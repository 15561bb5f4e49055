import assert from 'node:assert/strict';
import { Plant } from './plant.ts';

const account = (key: string, view: string): string => `kind: account\nname: ben\nkey: ${key}\nview: [${view}]\n`;

describe('a diff of a document with a hidden secret', () => {
  it('succeeds while that resource is being changed, as when an editor validates during its own apply', async () => {
    const plant = await Plant.of({ a: {}, b: {} });
    await plant.apply(account('a key that is long enough', 'devices'));
    const [shown] = await plant.settle(plant.resources.get());
    assert.match(shown?.text ?? '', /!hidden/);
    const sources = [{ file: 'f', text: shown?.text.replace('devices', 'alarms') ?? '' }];
    const applied = plant.node('b').resources.apply(sources);
    const diffs = [];
    for (let elapsedMs = 0; elapsedMs < 5; elapsedMs += 0.125) {
      diffs.push(Promise.allSettled([plant.node('b').resources.diff(sources)]));
      await plant.pass(0.125);
    }
    await plant.settle(applied);
    const results = (await plant.settle(Promise.all(diffs))).flat();
    assert.deepEqual(
      results.filter(({ status }) => status === 'rejected'),
      [],
    );
  });
});
