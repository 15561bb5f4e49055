import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ClusterError } from '../../src/base/errors.ts';
import {
  findTopicError,
  matchesPattern,
  matchesSegments,
  measurePattern,
  normalizeTopic,
  parsePattern,
  readCaptures,
  segmentToText,
  topicSegment,
  topicToSegments,
} from '../../src/base/topic.ts';
import { fuzzRuns } from '../fuzz-runs.ts';

describe('base/topic', () => {
  it('matches and measures a written pattern like its expansion', async () => {
    const parts = fc.constantFrom('a', 'ab', 'a,b', 'b,ab', '*', '+', '**', '{x}');
    const written = fc
      .tuple(fc.constantFrom('', '/'), fc.array(parts, { minLength: 1, maxLength: 4 }), fc.constantFrom('', '/', '/#'))
      .map(([start, all, end]) => start + all.map((part, at) => part.replace('x', `x${at}`)).join('/') + end);
    const topics = fc.array(fc.array(fc.constantFrom('a', 'b', 'ab'), { maxLength: 5 }), { minLength: 5 });
    const property = fc.property(written, topics, (text, all) => {
      const expanded = parsePattern(text);
      const { count, length, exact } = measurePattern(text);
      const longest = Math.max(...expanded.map((one) => one.text.length));
      assert.deepEqual([count, length, exact], [expanded.length, longest, expanded[0]?.exact]);
      for (const one of expanded) assert.deepEqual(one.segments, topicToSegments(one.text));
      for (const topic of all) {
        assert.equal(
          matchesPattern(text, topic),
          expanded.some(({ segments }) => matchesSegments(segments, topic)),
        );
      }
    });
    await fc.assert(property, fuzzRuns());
  });

  it('adds the leading slash and drops one trailing slash', () => {
    assert.equal(normalizeTopic('a/b'), '/a/b');
    assert.equal(normalizeTopic('/a/b/'), '/a/b');
    assert.equal(normalizeTopic('/a'), '/a');
  });

  it('explains why a topic is invalid', () => {
    const wrong: readonly (readonly [string, RegExp])[] = [
      ['', /empty segment/],
      ['/', /empty segment/],
      ['//', /empty segment/],
      ['/a//b', /empty segment/],
      ['/a//', /empty segment/],
      ['/a/*', /wildcard \*/],
      ['/a/#', /wildcard #/],
      ['/a/+', /wildcard \+/],
      ['/{x}', /wildcard \{/],
      ['/a,b', /wildcard ,/],
      ['/a\u0000', /control character/],
      [`/${'a'.repeat(2000)}`, /longer than/],
      [`/${Array.from({ length: 40 }, () => 'a').join('/')}`, /more than 32 segments/],
    ];
    for (const [topic, why] of wrong) {
      assert.match(findTopicError(topic) ?? '', why, topic);
      assert.throws(() => normalizeTopic(topic), isInvalidTopic);
    }
  });

  it('explains why and where a pattern is invalid', () => {
    const wrong: readonly (readonly [string, RegExp])[] = [
      ['', /segment 1 is empty/],
      ['/a//b', /segment 2 is empty/],
      ['/id-*/x', /mixes a wildcard with text/],
      ['/{a}-x', /mixes a wildcard with text/],
      ['/#/a', /at the end only/],
      ['/{a}/{a}', /two captures share one name/],
      ['/a,/x', /empty alternative/],
      ['/**/a/**/b/**/c/**', /more than 3 times \*\*/],
      ['/a,b/a,b/a,b/a,b/a,b/a,b/a,b/a,b/a,b', /more than 256 patterns/],
    ];
    for (const [pattern, why] of wrong) {
      assert.throws(
        () => parsePattern(pattern),
        (error) => isInvalidTopic(error) && why.test(error.message),
        pattern,
      );
    }
  });

  it('collapses consecutive **, and a final # after them, into one **', () => {
    for (const pattern of ['/a/**', '/a/**/**', '/a/#', '/a/**/#', 'a/**/**/#/']) {
      assert.deepEqual(
        parsePattern(pattern).map(({ text, segments }) => [text, segments]),
        [['/a/**', ['a', '**']]],
        pattern,
      );
    }
    assert.throws(() => parsePattern('/a/**/#/b'), isInvalidTopic);
  });

  it('expands alternatives and keeps captures', () => {
    const patterns = parsePattern('/device/{id}/online,offline');
    assert.deepEqual(
      patterns.map(({ text }) => text),
      ['/device/*/online', '/device/*/offline'],
    );
    assert.deepEqual(readCaptures(patterns[1] ?? assert.fail(), '/device/7/offline'), { id: '7' });
  });

  it('reads no captures if a literal segment differs, is longer or is shorter', () => {
    const pattern = parsePattern('/room/{id}/ab')[0] ?? assert.fail();
    assert.deepEqual(readCaptures(pattern, '/room/12/ab'), { id: '12' });
    for (const topic of [
      '/roam/1/ab',
      '/rooms/1/ab',
      '/roo/1/ab',
      '/room/1/a',
      '/room/1/abc',
      '/room/1',
      '/room/1/ab/c',
    ]) {
      assert.deepEqual(readCaptures(pattern, topic), {}, topic);
    }
  });

  it('reads captures after a **', () => {
    const pattern = parsePattern('/a/**/{last}/x')[0] ?? assert.fail();
    assert.deepEqual(readCaptures(pattern, '/a/1/2/3/x'), { last: '3' });
    assert.deepEqual(readCaptures(pattern, '/b/1/x'), {});
  });

  it('accepts MQTT wildcards as aliases', () => {
    assert.equal(parsePattern('a/+/#')[0]?.text, '/a/*/**');
  });

  it('matches zero segments with ** at any position', () => {
    for (const [pattern, topic] of [
      ['/a/**', '/a'],
      ['/**/a', '/a'],
      ['/a/**/b', '/a/b'],
    ] as const) {
      assert.ok(matchesSegments(parsePattern(pattern)[0]?.segments ?? [], topicToSegments(topic)), pattern);
    }
  });

  it('accepts only strings as segments', () => {
    for (const name of [5, undefined, null, {}]) {
      assert.throws(() => topicSegment(name as never), { code: 'invalid-topic' });
      assert.throws(() => segmentToText(name as never), { code: 'invalid-topic' });
    }
  });

  it('encodes any name as one segment, and decodes it again', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'grapheme', maxLength: 60 }), (name) => {
        const segment = topicSegment(name);
        assert.equal(findTopicError(`/${segment}`), undefined);
        assert.equal(segmentToText(segment), name);
      }),
      fuzzRuns(),
    );
  });

  it('throws only invalid-topic for any input string', async () => {
    await fc.assert(
      fc.property(fc.string({ maxLength: 80 }), (text) => {
        for (const read of [normalizeTopic, parsePattern]) {
          try {
            read(text);
          } catch (error) {
            assert.ok(isInvalidTopic(error));
          }
        }
      }),
      fuzzRuns(),
    );
  });
});

function isInvalidTopic(error: unknown): error is ClusterError {
  return error instanceof ClusterError && error.code === 'invalid-topic';
}
