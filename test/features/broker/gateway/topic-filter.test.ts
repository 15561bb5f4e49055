import assert from 'node:assert/strict';
import { levelsCover } from '../../../../src/io/mqtt/machine/topic-filter.ts';

describe('a topic filter', () => {
  const matches = (filter: string, topic: string): boolean => levelsCover(filter.split('/'), topic.split('/'));

  it('matches by level', () => {
    assert.deepEqual(
      [
        matches('a/+', 'a/b'),
        matches('a/#', 'a'),
        matches('a/#', 'a/b/c'),
        matches('a/+', 'a/b/c'),
        matches('+', '/a'),
      ],
      [true, true, true, false, false],
    );
  });

  it('that begins with a wildcard matches no topic that begins with $', () => {
    assert.deepEqual(
      [matches('#', '$SYS/a'), matches('+/a', '$SYS/a'), matches('$SYS/#', '$SYS/a')],
      [false, false, true],
    );
  });
});
