import assert from 'node:assert/strict';
import { findKeyPartition, findTopicPartition } from '../../src/base/partition.ts';

describe('the partition of a key', () => {
  it('is the same in every release', () => {
    const keys = ['', 'anna', '/device/boiler/b1', 'größe'];
    assert.deepEqual(
      keys.map((key) => findKeyPartition(key, 64)),
      [11, 13, 44, 31],
    );
  });

  it('is derived from the first levels of a topic, after any tenant prefix', () => {
    const keys = {
      '/device/boiler/b1/message/report': '/device/boiler/b1',
      '/device/boiler/b1': '/device/boiler/b1',
      '/device': '/device',
      '/$tenant/acme/device/boiler/b1/online': '/$tenant/acme/device/boiler/b1',
    };
    for (const [topic, key] of Object.entries(keys)) {
      assert.equal(findTopicPartition(topic, { count: 64, keyLevels: 3 }), findKeyPartition(key, 64), topic);
      assert.equal(findTopicPartition(topic, { count: 64 }), findKeyPartition(topic, 64), topic);
    }
  });
});
