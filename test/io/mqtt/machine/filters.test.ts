import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { matchesSegments, topicToSegments } from '../../../../src/base/topic.ts';
import { filterToPattern, findBusTopic, findMqttTopic } from '../../../../src/io/mqtt/machine/topic-map.ts';
import { FilterTree } from '../../../../src/io/mqtt/machine/filter-tree.ts';
import { matchesFilter, parseFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

const level = fc.constantFrom('a', 'b', '', '$x', 'a,b', '*', '%', 'ü', '{c}');
const topics = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map((levels) => levels.join('/'))
  .filter((topic) => topic !== '');
const filters = fc
  .tuple(fc.array(fc.oneof(level, fc.constant('+')), { maxLength: 4 }), fc.boolean())
  .map(([levels, isRest]) => [...levels, ...(isRest ? ['#'] : [])].join('/'))
  .filter((filter) => parseFilter(filter) !== undefined);

describe('MQTT topic filters', () => {
  it('match as the standard says', () => {
    const cases: readonly [filter: string, topic: string, matches: boolean][] = [
      ['sport/#', 'sport', true],
      ['sport/+', 'sport/', true],
      ['sport/+', 'sport', false],
      ['+', '/finance', false],
      ['/+', '/finance', true],
      ['+/+', '/finance', true],
      ['#', '$SYS/a', false],
      ['+/a', '$SYS/a', false],
      ['$SYS/#', '$SYS/a', true],
      ['a', 'A', false],
    ];
    for (const [filter, topic, matches] of cases) {
      assert.equal(matchesFilter(filter, topic), matches, `${filter} ${topic}`);
    }
  });

  it('match the same topics in a tree, for retained messages and as bus patterns', async () => {
    await fc.assert(
      fc.property(fc.array(filters, { maxLength: 8 }), topics, fc.integer({ min: 0, max: 5 }), (all, topic, levels) => {
        const tree = new FilterTree<string>();
        for (const filter of all) tree.add(filter, filter);
        const found = new Set<string>();
        tree.match(topic, (values) => {
          for (const value of values) found.add(value);
        });
        for (const filter of all) {
          const isMatch = matchesFilter(filter, topic);
          assert.equal(found.has(filter), isMatch, `${filter} ${topic}`);
          const pattern = filterToPattern(filter, levels);
          const segments = topicToSegments(findBusTopic(topic) ?? '');
          if (isMatch) assert.ok(matchesSegments(topicToSegments(pattern), segments), `${pattern} ${topic}`);
        }
        for (const filter of all) tree.delete(filter, filter);
        tree.match(topic, () => assert.fail('the tree is empty'));
      }),
      fuzzRuns(300),
    );
  });

  it('and topics map to unique bus topics', async () => {
    await fc.assert(
      fc.property(topics, (topic) => {
        const busTopic = findBusTopic(topic);
        assert.ok(busTopic !== undefined);
        assert.equal(findMqttTopic(busTopic), topic);
      }),
      fuzzRuns(200),
    );
    assert.equal(findBusTopic('a/b'), '/mqtt/a/b');
    assert.equal(findBusTopic('x'.repeat(1100)), undefined);
    assert.equal(findBusTopic('a/'.repeat(40)), undefined);
    assert.equal(findMqttTopic('/device/a'), undefined);
  });

  it('of shared subscriptions have a group', () => {
    assert.deepEqual(parseFilter('$share/g/a/#'), { filter: 'a/#', group: 'g' });
    assert.deepEqual(parseFilter('$queue/a'), { filter: 'a', group: '' });
    for (const wrong of ['', '$share/g', '$share//a', '$share/g+/a', '$share/g/', 'a#', 'a/#/b', '+a']) {
      assert.equal(parseFilter(wrong), undefined, wrong);
    }
  });
});
