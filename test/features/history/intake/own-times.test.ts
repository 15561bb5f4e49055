import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { HistoryIntake } from '../../../../src/features/history/intake/history-intake.ts';
import { TimestampAssigner } from '../../../../src/features/history/intake/own-times.ts';
import { LoneHistory } from '../embedded/lone-history.ts';

const derived = '/history/a/1';

function openIntake(): { take(topic: string, value: object, recordId?: string): number | undefined; drops: string[] } {
  const drops: string[] = [];
  const intake = new HistoryIntake({ tenant: undefined, onDrop: (_topic, _count, why) => drops.push(why) });
  const times = new TimestampAssigner();
  const take = (topic: string, value: object, recordId?: string): number | undefined => {
    const { points, entries } = intake.eventToRows({ topic, value, timeMs: 100, ...(recordId && { recordId }) }, times);
    return (points[0] ?? entries[0])?.timeMs;
  };
  return { take, drops };
}

describe('events without a timestamp in the same millisecond', () => {
  it('get a later timestamp only if they would overwrite a reading', () => {
    const intake = openIntake();
    const given = [{ x: 1 }, { y: 1 }, { x: 2 }, { x: 3, y: 2 }, { y: 3 }];
    assert.deepEqual(
      given.map((properties) => intake.take(derived, { properties })),
      [100, 100, 101, 102, 103],
    );
    assert.equal(intake.take('/device/a/1/message/property/report', { timeMs: null, properties: { x: 4 } }), 103);
    assert.equal(intake.take('/history/a/2', { properties: { x: 1 } }), 100);
    assert.equal(intake.take(derived, { timeMs: 100, properties: { x: 1 } }), 100);
  });

  it('stay distinct and in order as entries', () => {
    const intake = openIntake();
    const timesMs = ['press', 'press', 'release'].map((name) => intake.take(`/device/a/1/message/event/${name}`, {}));
    assert.deepEqual(timesMs, [100, 101, 102]);
  });

  it('keep their timestamps when a bridge resends them', () => {
    const intake = openIntake();
    const timesMs = ['a', 'b', 'a', 'b', 'c'].map((id) => intake.take(derived, { properties: { x: 1 } }, id));
    assert.deepEqual(timesMs, [100, 101, 100, 101, 102]);
  });

  it('are reported when their timestamps run ten seconds ahead', () => {
    const intake = openIntake();
    for (let n = 0; n <= 10_000; n += 1) intake.take(derived, { properties: { n } });
    assert.deepEqual(intake.drops, []);
    assert.equal(intake.take(derived, { properties: { n: 0 } }), 10_100);
    assert.match(intake.drops.join(), /^it replaces an earlier one/);
  });

  it('get the same timestamps from a reader that takes over at any position', async () => {
    const record = fc.record({ series: fc.subarray(['x', 'y', 'z']), pauseMs: fc.constantFrom(0, 0, 0, 1, 5) });
    const property = fc.property(fc.array(record, { maxLength: 40 }), (records) => {
      const steady = new TimestampAssigner();
      let [restarted, nowMs] = [new TimestampAssigner(), 0];
      for (const { series, pauseMs } of records) {
        nowMs += pauseMs;
        restarted = new TimestampAssigner(restarted.save());
        assert.deepEqual(restarted.assign(series, nowMs), steady.assign(series, nowMs));
      }
    });
    await fc.assert(property, { seed: 1 });
  });

  it('are all stored in an embedded history, even if its leader is killed after a flush between them', async () => {
    const history = await new LoneHistory().start();
    const inbox = await history.cluster.settle(history.node.streams.open('history.test.inbox'));
    const numbers = Array.from({ length: 2000 }, (_, n) => n);
    const publish = async (part: readonly number[]): Promise<void> => {
      for (const n of part) history.node.bus.publish(derived, { properties: { n } });
      await history.notes();
    };
    await publish(numbers.slice(0, 1990));
    await history.compact();
    await publish(numbers.slice(1990));
    const points = await history.points(['a/1']);
    assert.deepEqual(
      points.map(({ properties }) => properties['n']),
      numbers,
    );
    assert.ok(((await history.cluster.settle(inbox.info())).first ?? 0) > 1990);
    await history.restart();
    assert.deepEqual(await history.points(['a/1']), points);
  });
});
