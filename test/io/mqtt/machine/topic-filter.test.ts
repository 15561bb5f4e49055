import assert from 'node:assert/strict';
import {
  filtersOverlap,
  isWellFormedFilter,
  levelsCover,
  matchesFilter,
  widestFilters,
} from '../../../../src/io/mqtt/machine/topic-filter.ts';

/** All texts of one to `most` of these levels. */
function combine(levels: readonly string[], most: number): readonly string[] {
  const shorter = most === 1 ? [] : combine(levels, most - 1);
  return [...levels, ...levels.flatMap((level) => shorter.map((rest) => `${level}/${rest}`))];
}

/** Section 4.7 of MQTT 5 as a regular expression. */
function matchesNaively(filter: string, topic: string): boolean {
  const body = filter.replaceAll('$', '\\$').replaceAll('+', '[^/]*').replace('/#', '(/.*)?').replace('#', '.*');
  return new RegExp(`^${body}$`).test(topic) && !(/^[+#]/.test(filter) && topic.startsWith('$'));
}

describe('every short MQTT filter', () => {
  // Topics have one more level and one more word than filters, so that each difference between two filters shows.
  const topics = combine(['a', '$s', '', 'other'], 4);
  const filters = combine(['a', '$s', '', '+', '#'], 3).filter((filter) => filter !== '' && !filter.includes('#/'));
  const topicsOf = (filter: string): ReadonlySet<string> =>
    new Set(topics.filter((topic) => matchesNaively(filter, topic)));

  it('is well formed if each wildcard is a whole level, and # is the last', () => {
    assert.ok(filters.every((filter) => isWellFormedFilter(filter)));
    assert.deepEqual(['', '#/a', 'a#', 'a/+b', '++', 'a/#/', '#/#'].filter(isWellFormedFilter), []);
  });

  it('matches the topics of its definition', () => {
    for (const filter of filters) {
      assert.deepEqual(new Set(topics.filter((topic) => matchesFilter(filter, topic))), topicsOf(filter), filter);
    }
  });

  it('overlaps another if they share a topic, and covers it if it has all its topics', () => {
    const all = filters.map((filter) => ({ filter, matched: topicsOf(filter) }));
    for (const wide of all) {
      for (const narrow of all) {
        const pair = `${wide.filter} ${narrow.filter}`;
        const shared = [...narrow.matched].filter((topic) => wide.matched.has(topic)).length;
        assert.equal(filtersOverlap(wide.filter, narrow.filter), shared > 0, pair);
        const covers = shared === narrow.matched.size && pair !== '+/# #';
        assert.equal(levelsCover(wide.filter.split('/'), narrow.filter.split('/')), covers, pair);
      }
    }
  });

  it('is omitted from a list only if another filter covers its topics', () => {
    assert.deepEqual(widestFilters(['a/b', 'a/+', 'a/+', 'b']), ['a/+', 'b']);
    assert.deepEqual(widestFilters(['+/#', '#', '$aws/things/+', 'a/$b']), ['#', '$aws/things/+']);
  });
});
