import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { matchesSegments, parsePattern, topicToSegments } from '../../../../src/base/topic.ts';
import { reportTopic } from '../../../../src/features/devices/api/device-topic.ts';
import { findName } from '../../../../src/features/devices/api/device-names.ts';
import {
  HistoryIntake,
  type IntakeOptions,
  type EventRows,
} from '../../../../src/features/history/intake/history-intake.ts';
import { type HistoryScope, historyTopics } from '../../../../src/features/history/intake/history-topics.ts';
import { findStorable, isStorablePath } from '../../../../src/features/history/intake/reading-limits.ts';
import { toDeviceRecords } from '../../../../src/features/history/intake/written-points.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';
import { anyCharacter } from '../../../any-character.ts';

const report = '/device/a/1/message/property/report';

function take(topic: string, value: unknown, options: Partial<IntakeOptions> = {}): EventRows & { dropped: number } {
  let dropped = 0;
  const intake = new HistoryIntake({ tenant: undefined, onDrop: (_topic, count) => (dropped += count), ...options });
  return { ...intake.eventToRows({ topic, value, timeMs: 77 }), dropped };
}

describe('points that were written at an edge', () => {
  const point = { timeMs: 5, properties: { 'a.b': 1 } };

  it('belong to the device of their topic, whatever their value says', () => {
    for (const [device, tenant] of [
      ['a/b/c', undefined],
      ['tenant--acme.a/1', 'acme'],
    ] as const) {
      const [{ topic } = { topic: '' }] = toDeviceRecords([{ device, ...point }]);
      const { points } = take(topic, { points: [{ ...point, device: 'other/1' }] }, { tenant });
      assert.deepEqual(points, [{ device, ...point }]);
    }
  });

  it('are counted as dropped if one of them cannot be stored', () => {
    for (const bad of [null, { ...point, timeMs: -1 }, { ...point, properties: { x: {} } }]) {
      const taken = take('/scalebus/history/a/1/points', { points: [point, bad] });
      assert.deepEqual(taken, { points: [], entries: [], dropped: 2 });
    }
  });
});

function deviceOf(topic: string, tenant?: string): string | undefined {
  return take(topic, { properties: { x: 1 } }, { tenant }).points[0]?.device;
}

function records(scope: HistoryScope, topic: string): boolean {
  const patterns = historyTopics(scope).flatMap(parsePattern);
  return patterns.some(({ segments }) => matchesSegments(segments, topicToSegments(topic)));
}

describe('the topics of a history', () => {
  it('are those of its products, its tenant and its edges', () => {
    const scope = { products: ['a', 'b,c'], prefixes: ['/hall'] };
    for (const topic of [report, `/hall${report}`, '/history/b%2Cc/1', '/scalebus/history/a/1/alarm']) {
      assert.ok(records(scope, topic), topic);
    }
    assert.ok(!records(scope, '/history/b/1') && !records(scope, '/scalebus/history/alarm'));
    assert.ok(records({ tenant: 'acme', products: ['tenant--acme.a'] }, `/$tenant/acme${report}`));
    for (const root of ['/mqtt', '/$tenant/acme', '/hall']) assert.ok(!records({}, root + report), root);
  });
});

describe('HistoryIntake', () => {
  it('flattens objects to paths, stores lists as JSON, and omits null and invalid values', () => {
    const properties = {
      m: { 'a.b': 1, c: 2, 'd\\': null },
      list: [1],
      on: true,
      at: new Date(0),
      zero: -0,
      small: 5n,
    };
    const expected = { 'm.a\\.b': 1, list: '[1]', on: true, at: '1970-01-01T00:00:00.000Z', zero: 0, small: 5 };
    assert.deepEqual(take(report, { timeMs: 5.5, properties, quality: { 'm.c': 'bad' } }), {
      points: [{ device: 'a/1', timeMs: 5, properties: expected }],
      entries: [],
      dropped: 0,
    });
  });

  it('parses the string of a long integer as a number, if it fits in 64 bits', () => {
    const properties = { a: '9007199254740993', b: '123', c: '99999999999999999999' };
    assert.deepEqual(take(report, { properties }).points[0]?.properties, { ...properties, a: 9_007_199_254_740_993n });
  });

  it('counts what it cannot store, and keeps the rest of the report', () => {
    const bad = { a: Number.NaN, b: 'x'.repeat(16_385), c: 2n ** 64n, d: '\uD800', '': 1, ['k'.repeat(257)]: 1 };
    const { points, dropped } = take(report, { properties: { ...bad, good: 1 } });
    assert.deepEqual([points, dropped], [[{ device: 'a/1', timeMs: 77, properties: { good: 1 } }], 6]);
    const many = Object.fromEntries(Array.from({ length: 2005 }, (_, index) => [`p${index}`, 1]));
    assert.equal(take(report, { properties: many }).dropped, 5);
    for (const value of [7, {}, { timeMs: -1, properties: many }, { timeMs: 'soon', properties: many }]) {
      assert.deepEqual(take(report, value), { points: [], entries: [], dropped: 1 });
    }
  });

  it('takes the device from the topic, with its tenant and the prefix of its edge', () => {
    assert.equal(take(report, { product: 'b', device: '2', properties: { x: 1 } }).points[0]?.device, 'a/1');
    assert.equal(deviceOf(`/north/hall${report}`), 'a/north/hall/1');
    assert.equal(deviceOf('/$tenant/acme/history/a/1', 'acme'), 'tenant--acme.a/1');
    assert.equal(deviceOf('/$tenant/acme/history/a/1'), undefined);
    assert.equal(deviceOf('/$tenant/other/history/a/1', 'acme'), undefined);
    assert.equal(deviceOf('/history/tenant--acme.a/1'), undefined);
    const other = take(report, { properties: { x: 1 } }, { hasProduct: (product) => product !== 'a' });
    assert.deepEqual(other, { points: [], entries: [], dropped: 0 });
  });

  it('creates entries, and keeps the sender of a command whose input is too large', () => {
    assert.deepEqual(take('/device/a/device/message/event/online', { data: 2n }).entries, [
      { device: 'a/device', timeMs: 77, kind: 'event', name: 'online', value: '2' },
    ]);
    assert.deepEqual(take('/device/a/1/offline', { reason: 'lost', version: 3 }).entries[0]?.value, { reason: 'lost' });
    const large = take('/scalebus/history/a/1/command', {
      name: 'fan',
      value: { by: 'anna', input: 'x'.repeat(20_000) },
    });
    assert.deepEqual([large.entries[0]?.value, large.dropped], [{ by: 'anna', omitted: true }, 1]);
  });

  it('names a device as the directory does, and yields only what stores can hold', async () => {
    const name = fc.oneof(
      fc.string({ unit: anyCharacter, minLength: 1 }),
      fc.constantFrom('device', 'history', 'a/%2F'),
    );
    const anything = fc.anything({
      withBigInt: true,
      withDate: true,
      withMap: true,
      withTypedArray: true,
      maxDepth: 3,
    });
    const property = fc.property(name, name, fc.dictionary(fc.string(), anything), (product, id, properties) => {
      const [point] = take(reportTopic({ product, id }), { properties: { ...properties, sure: 1 } }).points;
      assert.equal(point?.device, findName({ product, id }));
      for (const [path, value] of Object.entries(point?.properties ?? {})) {
        assert.ok(isStorablePath(path) && Object.is(findStorable(value), value));
      }
    });
    await fc.assert(property, fuzzRuns());
  });
});
