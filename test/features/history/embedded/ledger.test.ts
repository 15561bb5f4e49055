import assert from 'node:assert/strict';
import { HistoryStreams } from '../../../../src/features/history/embedded/history-streams.ts';
import { Ledger } from '../../../../src/features/history/embedded/ledger.ts';
import { dayMs, dayOf, type Table } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { refsToIndex } from '../../../../src/features/history/embedded/machine/pages.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import { LoneHistory } from './lone-history.ts';

async function loadLedger(history: LoneHistory): Promise<Ledger> {
  await history.notes();
  const running = await history.cluster.settle(hostOf(history.node).use(streams));
  return history.cluster.settle(Ledger.load(new HistoryStreams(running.streams, 'test'), history.node.parts.clock));
}

describe('the commits of a history', () => {
  it('let only one of two leaders proceed, and the other restarts from that commit', async () => {
    const history = await new LoneHistory().start();
    const { cluster, todayMs } = history;
    const [winner, loser] = [await loadLedger(history), await loadLedger(history)];
    await cluster.settle(winner.commit(winner.begin(), { gaps: [{ fromMs: 0, toMs: 1, reason: 'lost' }] }));
    await assert.rejects(cluster.settle(loser.commit(loser.begin(), {})), { code: 'conflict' });
    await history.write({ device: 'a/1', timeMs: todayMs - dayMs, properties: { n: 1 } });
    await history.compact();
    assert.equal((await history.notes()).length, 1);
    assert.equal((await history.points(['a/1'])).length, 1);
  });

  it('free no page of a job that is still running', async () => {
    const history = await new LoneHistory().start();
    const { cluster } = history;
    const ledger = await loadLedger(history);
    const commitAndTrim = async (): Promise<number> => {
      const work = ledger.begin();
      await cluster.settle(ledger.commit(work, {}));
      ledger.end(work);
      await cluster.settle(ledger.trim(true));
      return history.recordsOf('days');
    };
    const long = ledger.begin();
    await cluster.settle(ledger.append('days', Uint8Array.of(1)));
    assert.equal(await commitAndTrim(), 1);
    ledger.end(long);
    assert.equal(await commitAndTrim(), 0);
  });

  it('contain enough to reject a costly query before any page is read', async () => {
    const history = await new LoneHistory().start();
    const { cluster, todayMs } = history;
    const ledger = await loadLedger(history);
    const key = { day: dayOf(todayMs), device: 'a/1' };
    const ref = { ...key, firstDevice: 'a/1', firstMs: todayMs, lastMs: todayMs + 9, sequence: 99, bytes: 3e8 };
    const index = await cluster.settle(ledger.append('young', refsToIndex([ref])));
    const label = { space: 'readings', shelf: 'young', rank: 0, level: 0, purged: 0, sinceMs: todayMs } as const;
    const table: Table = { ...label, first: key, last: key, start: index, index, bytes: 3e8, offset: 0 };
    await cluster.settle(ledger.commit(ledger.begin(), { added: [table] }));
    await history.restart();
    await assert.rejects(history.summaries(['a/1']), { code: 'too-large', message: /would read 287 MiB/ });
    assert.deepEqual(await history.summaries(['a/2']), []);
  });
});
