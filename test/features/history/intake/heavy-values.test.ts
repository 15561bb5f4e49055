import assert from 'node:assert/strict';
import { HistoryIntake } from '../../../../src/features/history/intake/history-intake.ts';
import { checkPoint } from '../../../../src/features/history/query/check-point.ts';

const report = '/device/a/1/message/property/report';

/** A long list whose last item fails the test when it is read. */
function makeList(): readonly number[] {
  const list = Array.from<number>({ length: 200_000 }).fill(1);
  return Object.defineProperty(list, list.length - 1, { get: () => assert.fail('all of the list was read') });
}

function take(topic: string, value: unknown) {
  const drops: string[] = [];
  const onDrop = (_topic: string, count: number, why: string): void => void drops.push(`${count}: ${why}`);
  return { ...new HistoryIntake({ tenant: undefined, onDrop }).eventToRows({ topic, value, timeMs: 77 }), drops };
}

describe('a heavy value for a history', () => {
  const list = makeList();

  it('is rejected as the properties of a report or a point', () => {
    for (const quality of [undefined, { a: 'bad' }]) {
      const { points, drops } = take(report, { properties: { a: 1, list }, quality });
      assert.deepEqual(points, []);
      assert.match(drops.join(), /^1: its properties take more than 4194304 bytes of memory/);
    }
    assert.throws(() => checkPoint({ device: 'a/1', timeMs: 5, properties: { list } }), /send them in parts/);
  });

  it('is omitted from an entry', () => {
    const { entries } = take('/scalebus/history/a/1/command', { name: 'dump', value: { by: 'ann', output: list } });
    assert.deepEqual(entries[0]?.value, { by: 'ann', omitted: true });
  });

  it('is rejected if it has more points than a write puts into one record', () => {
    const topic = '/scalebus/history/a/1/points';
    const points = Array.from({ length: 16_385 }, (_, timeMs) => ({ timeMs, properties: { a: 1 } }));
    assert.equal(take(topic, { points: points.slice(1) }).points.length, 16_384);
    assert.deepEqual(take(topic, { points }).drops, ['16385: its value has no list of valid points, or too many']);
  });
});
