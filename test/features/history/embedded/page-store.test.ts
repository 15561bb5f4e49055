import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { LoneHistory } from './lone-history.ts';

const readings = 30;

/** Stores more of yesterday than one chunk has, and counts the searches in its stream for a question that needs all of it. */
async function countSearches(deviceOf: (n: number) => string, part: 'days' | 'hours'): Promise<number> {
  const stream = `history.test.${part}`;
  const history = await new LoneHistory({ sizes: findStoreSizes() }).start();
  const fromMs = history.todayMs - dayMs;
  const points = Array.from({ length: readings }, (_, n): HistoryPoint => {
    return { device: deviceOf(n), timeMs: fromMs + 1 + n, properties: { text: `${n}`.padEnd(16_000, 'x') } };
  });
  await history.write(...points);
  await history.compact();
  await history.restart();
  await history.notes();
  const host = must(hostOf(history.node).find(streams), 'the streams').streams.hostOf(stream);
  const read = host.read.bind(host);
  let searches = 0;
  host.read = (request) => {
    if (request.stream === stream) searches += 1;
    return read(request);
  };
  const devices = [...new Set(points.map(({ device }) => device))].toSorted();
  const items = await history.summaries(devices, { fromMs: fromMs + 1, toMs: history.todayMs });
  assert.equal(
    items.reduce((sum, { summaries }) => sum + (summaries[0]?.count ?? 0), 0),
    readings,
  );
  return searches;
}

describe('the pages of a query', () => {
  it('need one seek for their index and one for all of them, if they are consecutive', async () => {
    assert.equal(await countSearches((n) => `pump/${n % 10}`, 'days'), 2);
  });

  it('need no more seeks if the readings are stored in their summaries', async () => {
    assert.equal(await countSearches((n) => `pump/${n}`, 'hours'), 2);
  });

  it('are read once, also if all belong to the last device', async () => {
    assert.equal(await countSearches(() => 'pump/1', 'days'), 2);
  });
});
