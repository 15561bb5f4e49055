import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { readNewest } from '../../../../web/views/history/read-newest.ts';

async function readFrom(timesMs: readonly number[], toMs: number): Promise<{ found: number[]; pages: number }> {
  let pages = 0;
  const read = async (span: {
    fromMs: number;
    toMs: number;
  }): Promise<{ items: { timeMs: number }[]; next?: string }> => {
    pages += 1;
    const all = timesMs.filter((ms) => ms >= span.fromMs && ms < span.toMs);
    return { items: all.slice(0, 20).map((timeMs) => ({ timeMs })), ...(all.length > 20 && { next: 'more' }) };
  };
  const found = (await readNewest(read, { fromMs: 0, toMs }, 5)).map(({ timeMs }) => timeMs);
  return { found, pages };
}

describe('the newest items of the history', () => {
  it('are found wherever they lie in the range', async () => {
    const times = fc.uniqueArray(fc.oneof(fc.nat(100), fc.nat(999_999)), { maxLength: 200, size: 'max' });
    await fc.assert(
      fc.property(times, async (given) => {
        const sorted = given.toSorted((left, right) => left - right);
        assert.deepEqual((await readFrom(sorted, 1_000_000)).found, sorted.slice(-5));
      }),
    );
  });

  it('take two pages for a device that reports steadily', async () => {
    const steady = Array.from({ length: 10_000 }, (_, at) => 100 * at);
    assert.deepEqual(await readFrom(steady, 1_000_000), { found: steady.slice(-5), pages: 2 });
  });
});
