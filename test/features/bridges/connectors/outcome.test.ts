import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { BatchOutcome } from '../../../../src/features/bridges/connectors/outcome.ts';
import type { Clock } from '../../../../src/base/clock.ts';
import type { BridgeMessage } from '../../../../src/features/bridges/api/bridge.ts';

/** Sends a batch to a server that refuses each request with a bad message. A request takes 1 ms. */
async function run(areBad: readonly boolean[], sendTimeoutMs: number) {
  let requests = 0;
  const stored: number[] = [];
  const outcome = new BatchOutcome(
    areBad.map((value) => ({ value, key: 'k' }) as BridgeMessage),
    { clock: { now: () => requests } as Clock, sendTimeoutMs },
  );
  await outcome.send(
    outcome.encode(({ value }) => value),
    (items) => {
      requests += 1;
      if (items.some(({ data }) => data)) return Promise.resolve({ kind: 'refused', reason: 'bad' });
      stored.push(...items.map(({ index }) => index));
      return Promise.resolve(undefined);
    },
  );
  return { stored, requests, failures: outcome.failures() };
}

describe('the outcome of a batch', () => {
  it('refuses exactly the bad messages, and stores the others once and in order', async () => {
    const property = fc.property(fc.array(fc.boolean(), { maxLength: 60, size: 'max' }), async (areBad) => {
      const { stored, failures } = await run(areBad, 10_000);
      assert.deepEqual(
        stored,
        [...areBad.keys()].filter((at) => areBad[at] === false),
      );
      assert.deepEqual(
        failures.map(({ index }) => index),
        [...areBad.keys()].filter((at) => areBad[at]),
      );
    });
    await fc.assert(property, { seed: 22 });
  });

  it('finds one bad message among 1024 with 21 requests', async () => {
    assert.equal(
      (
        await run(
          Array.from({ length: 1024 }, (_, at) => at === 700),
          10_000,
        )
      ).requests,
      21,
    );
  });

  it('sends no later message of a key after an ambiguous failure', async () => {
    const batch = ['a', 'b', 'a'].map((key) => ({ key }) as BridgeMessage);
    const outcome = new BatchOutcome(batch, { clock: { now: () => 0 } as Clock, sendTimeoutMs: 100 });
    const tried: number[] = [];
    for (const item of outcome.encode(({ key }) => key)) {
      await outcome.send([item], () => {
        tried.push(item.index);
        return Promise.resolve(item.index === 0 ? { kind: 'unclear', reason: 'no' } : undefined);
      });
    }
    assert.deepEqual(
      [tried, outcome.failures().map(({ index }) => index)],
      [
        [0, 1],
        [0, 2],
      ],
    );
  });

  it('keeps the stored messages as delivered when good messages need too many requests', async () => {
    let nowMs = 0;
    const batch = ['a', 'b', 'c'].map((key) => ({ key }) as BridgeMessage);
    const outcome = new BatchOutcome(batch, { clock: { now: () => nowMs } as Clock, sendTimeoutMs: 100 });
    const store = (): Promise<undefined> => Promise.resolve(void (nowMs += 40));
    for (const item of outcome.encode(({ key }) => key)) await outcome.send([item], store);
    assert.deepEqual(
      outcome.failures().map(({ index, kind }) => [index, kind]),
      [[2, 'retry']],
    );
  });

  it('stops bisecting before the deadline, and marks the rest for retry', async () => {
    const { requests, failures } = await run(
      Array.from({ length: 1000 }, () => true),
      100,
    );
    assert.deepEqual(
      [requests, failures.length, failures[0]?.kind, failures.at(-1)?.kind],
      [51, 1000, 'refused', 'retry'],
    );
  });
});
