import assert from 'node:assert/strict';
import { changeEntry, checkEntry } from '../../../../src/features/devices/directory/device-entry.ts';
import { checkFilter } from '../../../../src/features/devices/directory/device-lists.ts';

const texts = (length: number, text = 'v'): Record<string, string> =>
  Object.fromEntries(Array.from({ length }, (_, at) => [at.toString(36), text]));

describe('the number of fields for a device', () => {
  it('is checked before any value is read', () => {
    const labels = Object.defineProperty(texts(6000), 'last', { enumerable: true, get: () => assert.fail('read') });
    const list = Array.from({ length: 18_001 }, () => 0);
    for (const entry of [{ labels }, { secrets: labels }, { settings: { deep: [labels] } }, { settings: { list } }]) {
      assert.throws(() => checkEntry('meter/1', entry), { code: 'too-large', message: /at most 6000 fields/ });
    }
  });

  it('is high enough for one change to replace a full entry @slow', () => {
    const list = Array.from({ length: 8150 }, () => 0);
    const change = { labels: texts(1750, ''), settings: { list } };
    checkEntry('meter/1', change);
    assert.deepEqual(changeEntry(changeEntry(undefined, { labels: texts(1750) }), change), { settings: { list } });
  });

  it('is at most 100 labels in a filter', () => {
    checkFilter({ labels: texts(100) });
    assert.throws(() => checkFilter({ labels: texts(101) }), { code: 'invalid-options', message: /at most 100/ });
  });
});
