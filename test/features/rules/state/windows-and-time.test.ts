import assert from 'node:assert/strict';
import { zoneToOffsets } from '../../../../src/base/time/zone-offsets.ts';
import { dayMs, WindowCalendar } from '../../../../src/features/rules/machine/window-calendar.ts';
import { head, LocalRule } from './local-rule.ts';

const out = `${head}to: /out/{key}\n`;
const timed = `${out}time: value\nlate: 10s\nwindow: 5m\nselect: [key, count]`;
const at = (time: string): number => Date.parse(`2026-01-05T${time}Z`);
const hourMs = 3_600_000;

describe('windows of rules', () => {
  it('compute each aggregate, skip null, and apply an event atomically', async () => {
    const kinds = ['collect', 'delta', 'avg', 'sum', 'min', 'max', 'count', 'first', 'last', 'distinct'];
    const rule = await LocalRule.start(
      `${out}window: 1m\naggregate: { ${kinds.map((kind) => `${kind}: { ${kind}: value }`).join()} }`,
    );
    for (const value of [4, null, 'text', 7, 7, 0.5]) {
      rule.send('a', value);
      await rule.pass(1000);
    }
    assert.deepEqual(await rule.pass(hourMs), [
      {
        collect: [4, 7, 7, 0.5],
        delta: 3.5,
        avg: 4.625,
        sum: 18.5,
        min: 0.5,
        max: 7,
        count: 4,
        first: 4,
        last: 0.5,
        distinct: [4, 7, 0.5],
      },
    ]);
    assert.match(rule.stats.lastError?.message ?? '', /delta needs a number/);
  });

  const lasts = [
    ['1m', 60],
    ['{ idle: 30s }', 30],
    ['{ idle: 1m, max: 10s }', 10],
    ['{ count: 5 }', 3600],
    ['1m\ntime: nowMs', 65],
  ] as const;
  for (const [window, seconds] of lasts) {
    it(`report the last events of a device that stops: ${JSON.stringify(window)}`, async () => {
      const rule = await LocalRule.start(`${out}window: ${window}\nselect: [device, count, value, topic]`);
      rule.send('a', 1, 2);
      assert.deepEqual(await rule.pass(seconds * 1000 - 1), []);
      assert.deepEqual(await rule.pass(1), [['a', 2, 2, '/in/a']]);
    });
  }

  it('overlap, and pass only what having allows', async () => {
    const rule = await LocalRule.start(
      `${out}window: { size: 3m, every: 1m }\naggregate: { sum: { sum: value } }\nhaving: sum > 1\nselect: sum`,
    );
    rule.send('a', 1);
    assert.deepEqual(await rule.pass(60_000), []);
    rule.send('a', 10);
    assert.deepEqual(await rule.pass(hourMs), [11, 11, 10]);
  });

  it('truncate a list at its limit, and count that', async () => {
    const rule = await LocalRule.start(
      `${out}window: { count: 3 }\naggregate: { all: { collect: value } }\nselect: size(all)`,
    );
    rule.send('a', ...Array.from({ length: 3 }, () => 'x'.repeat(7000)));
    assert.deepEqual([await rule.pass(1), rule.stats.counters.truncated], [[2], 1]);
  });

  it('follow each other without a gap when the clocks change @slow', () => {
    const changes = [
      ['Europe/Berlin', '03-29', 23],
      ['Europe/Berlin', '10-25', 25],
      ['America/Santiago', '09-06', 23],
      ['Asia/Kathmandu', '01-01', 24],
    ] as const;
    for (const [zone, day, hours] of changes) {
      const noonMs = Date.parse(`2026-${day}T12:00Z`);
      const spanAt = (sizeMs: number, timeMs: number) =>
        new WindowCalendar(sizeMs, sizeMs, offsets).spansAt(timeMs)[0] ?? assert.fail();
      const offsets = zoneToOffsets(zone);
      assert.equal(spanAt(dayMs, noonMs).endMs - spanAt(dayMs, noonMs).startMs, hours * hourMs);
      for (const sizeMs of [15, 40, 45, 60, 90, 120, 480].map((minutes) => minutes * 60_000)) {
        for (let timeMs = noonMs - dayMs; timeMs < noonMs; timeMs += 600_000) {
          const { startMs, endMs } = spanAt(sizeMs, timeMs);
          assert.ok(
            startMs <= timeMs && timeMs < endMs && spanAt(sizeMs, endMs).startMs === endMs,
            `${zone} ${sizeMs} ${timeMs}`,
          );
        }
      }
    }
    assert.equal(
      new WindowCalendar(7 * dayMs, 7 * dayMs, () => 0).spansAt(at('10:00') + dayMs)[0]?.startMs,
      at('00:00'),
    );
  });
});

describe('the time of rules', () => {
  it('advances with the events of a key and then with the clock, and counts late events', async () => {
    const rule = await LocalRule.start(timed);
    const until = (time: string): Promise<unknown[]> => rule.pass(at(time) - rule.simulator.wallMs());
    for (const [clock, time] of [
      ['10:04:00', '10:03:58'],
      ['10:04:58', '10:05:01'],
      ['10:05:05', '10:04:59'],
    ] as const) {
      assert.deepEqual(await until(clock), []);
      rule.send('a', at(time));
    }
    assert.deepEqual([await until('10:05:06.999'), await until('10:05:07')], [[], [['a', 2]]]);
    rule.send('a', at('10:04:59'), '2026-01-05T11:05:02+01:00', 'yesterday', at('10:05') / 1000);
    assert.deepEqual([await until('11:00'), rule.stats.counters.late, rule.stats.counters.failed], [[['a', 3]], 1, 1]);
  });

  it('gives previous in the order of the events', async () => {
    const aggregate = "aggregate: { steps: { collect: 'previous == null ? null : value - previous' } }";
    const rule = await LocalRule.start(`${out}time: value\nlate: 10s\nwindow: 5m\n${aggregate}\nselect: steps`);
    for (const time of ['10:00:03', '10:00:00', '10:00:01']) {
      rule.send('a', at(time));
      await rule.pass(1000);
    }
    assert.deepEqual(await rule.pass(hourMs), [[1000, 2000]]);
  });

  it('lets a device whose clock is a day ahead or behind affect only itself', async () => {
    const rule = await LocalRule.start(timed);
    for (const time of ['10:00:00', '10:00:01']) {
      for (const days of [0, 1, -1]) rule.send(String(days), at(time) + days * dayMs);
      await rule.pass(1000);
    }
    assert.deepEqual(await rule.pass(308_000), [
      ['0', 2],
      ['1', 2],
      ['-1', 2],
    ]);
    assert.deepEqual([rule.stats.counters.future, rule.stats.counters.late], [2, 0]);
  });

  it('accepts the backlog of a device that was offline', async () => {
    const rule = await LocalRule.start(timed);
    rule.send('a', at('10:00'));
    await rule.pass(hourMs);
    rule.send('a', ...['10:11', '10:12', '10:31', '10:32', '11:00'].map(at));
    assert.deepEqual(await rule.pass(1), [
      ['a', 2],
      ['a', 2],
    ]);
  });

  it('measures the for delay in event time', async () => {
    const rule = await LocalRule.start(`${head}time: value[0]\nalarm: { raise: 'value[1]', for: 2s }`);
    for (const device of ['a', 'b']) rule.send(device, [at('10:00:00'), true]);
    await rule.pass(4000);
    rule.send('a', [at('10:00:01'), false]);
    rule.send('b', [at('09:59:00'), false]);
    assert.deepEqual(await rule.changes(60_000), ['b raised']);
  });

  for (const stepMs of [dayMs, -dayMs]) {
    it(`preserves durations when the wall clock jumps by ${stepMs} ms`, async () => {
      const rule = await LocalRule.start(`${head}alarm: { silent: 10m }`);
      rule.send('a', 1);
      await rule.pass(1000);
      rule.stepMs = stepMs;
      assert.deepEqual([await rule.changes(598_000), await rule.changes(1000)], [[], ['a raised']]);
    });
  }

  for (const [day, first] of [
    ['03-29', '01:00'],
    ['10-25', '00:30'],
  ]) {
    it(`fires a schedule once in the night of ${day}`, async () => {
      const rule = await LocalRule.start("name: r\nat: '30 2 * * *'\ntimeZone: Europe/Berlin\nto: /out/x", {
        startsAt: `2026-${day}T00:00Z`,
      });
      assert.deepEqual(await rule.pass(6 * hourMs), [{ timeMs: Date.parse(`2026-${day}T${first}Z`) }]);
    });
  }
});
