import assert from 'node:assert/strict';
import { FreshData } from '../../../../src/features/history/embedded/fresh-data.ts';
import { dayMs, emptyManifest } from '../../../../src/features/history/embedded/machine/manifest.ts';
import type { PageStore } from '../../../../src/features/history/embedded/page-store.ts';
import { StoreReader } from '../../../../src/features/history/embedded/store-reader.ts';
import { StoreView } from '../../../../src/features/history/embedded/store-view.ts';
import { collect } from '../store-contract.ts';

describe('a query for a day whose readings have expired', () => {
  it('counts all late readings, also if their hourly summaries are too large to be stored', async () => {
    const fresh = new FreshData();
    const text = 'x'.repeat(1_000_000);
    for (let timeMs = 0; timeMs < 18; timeMs += 1) {
      fresh.addPoint({
        device: 'p/d',
        timeMs,
        properties: { level: timeMs, [`t${timeMs}`]: timeMs < 16 ? text : text.slice(0, 1) },
      });
    }
    // A manifest without tables needs no pages.
    const view = new StoreView({ ...emptyManifest, goneBeforeDay: 1 }, [fresh], {} as PageStore);
    const keeping = { keepMs: dayMs, keepSummariesMs: 9 * dayMs, nowMs: 3 * dayMs };
    const reader = new StoreReader({ ...keeping, view: () => view, pause: () => Promise.resolve() });
    const range = { devices: ['p/d'], fromMs: 0, toMs: dayMs, startsMs: [0] };
    const items = await collect(
      reader.summarize({ ...range, properties: undefined, aggregates: ['count', 'increase'] }),
    );
    const level = items.find(({ property }) => property === 'level')?.summaries[0];
    assert.deepEqual([items.length, level?.count, level?.increase], [19, 18, 17]);
  });
});
