import assert from 'node:assert/strict';
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { TotalPlan } from '../../../../src/features/rules/machine/rule-plan.ts';
import { TotalTable } from '../../../../src/features/rules/totals/total-table.ts';

describe('the keys of a total by a label', () => {
  for (const [root, tenants, keys] of [
    ['/$tenant/*', ['a', 'b'], ['tenant--a.north', 'tenant--b.north']],
    ['/$tenant/a', ['a'], ['north']],
    ['', ['a'], ['north']],
  ] as const) {
    it(`are ${keys.join(' and ')} for ${root}/device`, () => {
      const from = [`${root}/device/m/*/message/property/report`];
      const plan: TotalPlan = { from, label: 'site', paths: [], results: [], maxAgeMs: Infinity, everyMs: 1000 };
      const table = new TotalTable(plan, () => undefined);
      for (const tenant of tenants) table.setLabels(`tenant--${tenant}.m/1`, { site: 'north' });
      assert.deepEqual([...finishNow(table.sum(plan, 0)).keys()], keys);
    });
  }
});
