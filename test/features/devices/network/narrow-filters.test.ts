import assert from 'node:assert/strict';
import { limitFilter, NarrowFilters } from '../../../../src/features/devices/network/mqtt-client/narrow-filters.ts';
import { matchesFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';

describe('narrow filters', () => {
  it('find every topic missing from a truncated result, and each match only a few topics', () => {
    const devices = Array.from({ length: 100 }, (_, number) => `d${number}`);
    const entities = Array.from({ length: 12 }, (_, number) => `e${number}`);
    const configs = devices.flatMap((device) => entities.map((name) => `ha/sensor/${device}/${name}/config`));
    const retained = [...configs, ...devices.map((device) => `z/${device}`)];
    const narrow = new NarrowFilters();
    for (const topic of retained.slice(0, 600)) narrow.add(topic);
    let largest = 0;
    for (let filter = narrow.next(); filter !== undefined; filter = narrow.next()) {
      const asked = filter;
      const answer = retained.filter((topic) => matchesFilter(asked, topic));
      largest = Math.max(largest, answer.length);
      for (const topic of answer) narrow.add(topic);
    }
    assert.deepEqual([narrow.topics, largest], [retained.length, 100]);
  });

  it('are not derived from topics that are too long or invalid', () => {
    const narrow = new NarrowFilters();
    const isNew = [`a/${'b'.repeat(65_533)}`, 'a/#/b', 'a/b+'].map((topic) => narrow.add(topic));
    const filters = Array.from({ length: 5 }, () => narrow.next());
    assert.deepEqual([isNew, narrow.topics, filters.at(-1)], [[true, true, true], 0, undefined]);
  });

  it('stay within the filters of the listener', () => {
    const allowed = ['tele/+/LWT', '/#', '$SYS/#', 'z/#'];
    const limited = ['+', '+/+/+', 'tele/p/#', '/+//#', 'other/p/#'].map((filter) => limitFilter(filter, allowed));
    assert.deepEqual(limited, [['z'], ['tele/+/LWT', '/+/+', 'z/+/+'], ['tele/p/LWT'], ['/+//#'], []]);
  });
});
