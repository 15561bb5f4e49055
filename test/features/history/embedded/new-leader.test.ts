import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { Pending } from '../../../../src/base/pending.ts';
import type { HistoryCompleteness } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import type { HistoryStore, NamedStore } from '../../../../src/features/history/history-store.ts';
import { HistoryQueries } from '../../../../src/features/history/query/history-queries.ts';
import { neverCancelled, runSimHistory } from '../../../testing/scenarios/history/sim-history.ts';
import { LoneHistory } from './lone-history.ts';

const device = 'pump/1';
const moved = { code: 'unavailable', message: /has moved to another leader, .* try again/ };

/** Asks a store through the answers that users get. `meanwhile` happens after a question has learned how complete it is. */
class Asker {
  readonly #history: LoneHistory;
  readonly #answers: HistoryQueries;
  #gate = new Pending();

  constructor(history: LoneHistory, open: () => HistoryStore = () => history.store) {
    this.#history = history;
    const keeping = { keepMs: Infinity, keepSummariesMs: Infinity };
    const named: NamedStore = { name: 'test', tenant: undefined, products: undefined, ...keeping, open };
    this.#answers = new HistoryQueries({
      clock: history.node.parts.clock,
      stores: { find: () => named, list: () => [named] },
      listDirectory: async () => {
        await this.#gate.promise;
        return { devices: [{ device, labels: { site: 'north' }, state: 'unknown', registered: true }] };
      },
    });
  }

  async ask(method: 'query' | 'points' | 'entries', given: object, meanwhile?: () => Promise<unknown>) {
    const { cluster, todayMs } = this.#history;
    this.#gate = new Pending();
    const question = { from: todayMs - 2 * dayMs, to: todayMs + dayMs, ...given };
    const answer: Promise<HistoryCompleteness> = this.#answers[method](question, neverCancelled);
    await cluster.pass(100);
    await meanwhile?.();
    this.#gate.resolve();
    return cluster.settle(answer);
  }
}

const byLabel = { labels: { site: 'north' } };

async function replaceLeader(history: LoneHistory): Promise<void> {
  await history.cluster.settle(history.running.stop('replaced'));
  await history.run();
  await history.cluster.pass(1000);
}

async function loseToday({ cluster, node }: LoneHistory): Promise<void> {
  await cluster.settle(node.streams.remove('history.test.young'));
  await cluster.pass(6000);
}

async function startWithToday(): Promise<LoneHistory> {
  const history = await new LoneHistory().start();
  await history.write({ device, timeMs: history.todayMs, properties: { n: 1 } });
  await history.compact();
  return history;
}

describe('a query whose leader changes after it has reported the completeness of the result', () => {
  it('is served by a new leader that has the same data', async () => {
    const history = await startWithToday();
    const answer = await new Asker(history).ask('points', byLabel, () => replaceLeader(history));
    const items = [{ device, timeMs: history.todayMs, properties: { n: 1 } }];
    assert.deepEqual(answer, { items, completeUntilMs: answer.completeUntilMs });
  });

  for (const [method, given] of [
    ['query', byLabel],
    ['points', byLabel],
    ['entries', byLabel],
    ['points', { scope: ['site=north'] }],
  ] as const) {
    it(`fails if the new leader has lost data, and has a note when retried: ${method} with ${Object.keys(given).join()}`, async () => {
      const history = await startWithToday();
      const asker = new Asker(history);
      await assert.rejects(
        asker.ask(method, given, () => loseToday(history)),
        moved,
      );
      assert.match(must((await asker.ask(method, given)).notes, 'notes').join(), /stored data was lost/);
    });
  }

  it('fails in the same way on another node', async () => {
    const history = await startWithToday();
    const { cluster } = history;
    const { store } = await cluster.settle(runSimHistory(await cluster.settle(cluster.start('b', { data: '/data' }))));
    await cluster.pass(1000);
    await assert.rejects(
      new Asker(history, () => store).ask('query', byLabel, () => loseToday(history)),
      moved,
    );
  });

  it('fails if the new leader cannot read its inbox to the end, because its disk is full', async () => {
    const settings = { sizes: findStoreSizes() };
    const history = await new LoneHistory(settings).start();
    for (let n = 0; n < 5; n += 1) {
      await history.write({ device, timeMs: history.todayMs + n, properties: { text: `${n}`.padEnd(10_000, 'x') } });
    }
    const asker = new Asker(history);
    const disk = history.cluster.disk('a');
    const moveToLessMemory = (): Promise<void> => {
      settings.sizes = { ...settings.sizes, bufferBytes: 8000 };
      disk.faults.totalBytes = disk.names.usedBytes + 5000;
      return replaceLeader(history);
    };
    await assert.rejects(asker.ask('points', byLabel, moveToLessMemory), moved);
    assert.match(must((await asker.ask('points', byLabel)).notes, 'notes').join(), /has not read the last/);
  });
});
