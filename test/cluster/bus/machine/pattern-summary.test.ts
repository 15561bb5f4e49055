import assert from 'node:assert/strict';
import { hashText } from '../../../../src/base/hash.ts';
import { findRandom, SeededRandom } from '../../../../src/base/random.ts';
import { matchesSegments, topicToSegments } from '../../../../src/base/topic.ts';
import { bucketOf, type InterestKey, interestKeyToString } from '../../../../src/cluster/bus/machine/interest-row.ts';
import { PatternSummary } from '../../../../src/cluster/bus/machine/pattern-summary.ts';

/** What another node knows of a summary. */
class Reader {
  readonly told = new Map<string, { row: InterestKey; hash: number | undefined; count: number }>();
  readonly summary = new PatternSummary((row, hash, by) => {
    const key = `${interestKeyToString(row)} ${hash}`;
    const count = (this.told.get(key)?.count ?? 0) + by;
    if (count === 0) this.told.delete(key);
    else this.told.set(key, { row, hash, count });
  });

  wants(topic: string): boolean {
    return [...this.told.values()].some(({ row, hash }) => {
      if (!('pattern' in row)) return hash === hashText(topic);
      return (
        matches(row.pattern, topic) &&
        (row.kind !== 'indexed' || hash === hashText(topicToSegments(topic)[row.index] ?? ''))
      );
    });
  }
}

function matches(pattern: string, topic: string): boolean {
  return matchesSegments(topicToSegments(pattern), topicToSegments(topic));
}

describe('a summary of patterns', () => {
  it('matches the same topics as its patterns while they are added and removed @slow', () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const random = new SeededRandom(seed);
      const draw = (...choices: string[]): string => findRandom(random, choices) ?? '';
      const level = (...more: string[]): string => draw('/a', '/b', '/c', '/d', '/e', '/f', '/g', ...more);
      const reader = new Reader();
      const patterns: string[] = [];
      for (let step = 0; step < 300; step += 1) {
        const pattern = level() + level('/*') + level('/*', '') + level('', '/**');
        patterns.push(pattern);
        reader.summary.add(pattern);
        if (step % 2 === 0) reader.summary.delete(patterns.shift() ?? '');
        const topic = level() + level() + level('') + level('');
        assert.equal(
          reader.wants(topic),
          patterns.some((one) => matches(one, topic)),
          `seed ${seed}: ${topic}`,
        );
      }
      reader.summary.clear();
      assert.equal(reader.told.size, 0);
    }
  });

  it('needs about 1,024 rows for each kind of pattern, however many devices there are @slow', () => {
    const { summary, told } = new Reader();
    for (let id = 0; id < 20_000; id += 1) {
      for (const rest of ['command', 'set/*', 'files/**']) summary.add(`/car/${id}/${rest}`);
    }
    assert.ok(summary.isComplete);
    assert.equal(new Set([...told.values()].map(({ row }) => interestKeyToString(row))).size, 3 * 1024 + 32 + 2);
  });

  it('omits topics that would make one row too large', () => {
    const { summary, told } = new Reader();
    let last = '';
    for (let id = 0; summary.isComplete && told.size < 3000; id += 1) {
      last = `/${id}`;
      if (bucketOf(hashText(last)) === 0) summary.add(last);
    }
    assert.ok(!summary.isComplete);
    summary.delete(last);
    assert.ok(summary.isComplete);
  });
});
