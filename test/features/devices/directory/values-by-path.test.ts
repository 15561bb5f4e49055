import { deepEqual } from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  type Activity,
  type LastValue,
  mergeActivity,
  noActivity,
} from '../../../../src/features/devices/directory/activity.ts';
import { goodValues } from '../../../../src/features/devices/directory/good-values.ts';
import { PeriodValues } from '../../../../src/features/devices/directory/period-values.ts';

const join = (parts: readonly Activity[]): Activity =>
  parts.reduce((one, other) => mergeActivity(one, other), noActivity);

describe('values by path', () => {
  it('are the same wherever the reports are split into parts, and if a part arrives twice', async () => {
    const fields = fc.dictionary(fc.constantFrom('a', 'b', 'c'), fc.nat(9), { noNullPrototype: true });
    await fc.assert(
      fc.property(fc.array(fc.tuple(fields, fc.boolean()), { minLength: 1 }), fc.nat(), (reports, place) => {
        const parts = reports.map(([inner, isPartial], at): Activity => {
          const value: LastValue = isPartial ? ['p', at, { inner }, true] : ['p', at, { inner }];
          return { values: [value], log: [] };
        });
        const cut = place % parts.length;
        const unsent = join(parts.slice(cut));
        const whole = reports.findLastIndex(([, isPartial]) => !isPartial);
        const inner = Object.fromEntries(reports.slice(Math.max(0, whole)).flatMap(([next]) => Object.entries(next)));
        deepEqual(join([join(parts.slice(0, cut)), unsent, unsent]).values[0]?.[2], { inner });
      }),
      { seed: 1 },
    );
  });

  it('are averaged over a period, ignoring missing values', () => {
    const period = new PeriodValues();
    period.add({ ENERGY: { Power: 100, Phases: [1, 2], Since: 'a' }, rows: [{ n: 1 }] });
    period.add({ ENERGY: { Power: Number.NaN } });
    period.add({ ENERGY: null });
    period.add({ ENERGY: { Power: 300, Phases: [3, 6], Since: 'b' }, rows: [{ n: 2 }] });
    deepEqual(period.toFields(), { ENERGY: { Power: 200, Phases: [2, 4], Since: 'b' }, rows: [{ n: 2 }] });
  });

  it('are omitted if their quality is not good', () => {
    deepEqual(goodValues({ a: 1, b: 2, M: { r: 3, s: 4 } }, { a: 'bad', 'M.r': 'stale' }), { b: 2, M: { s: 4 } });
  });
});
