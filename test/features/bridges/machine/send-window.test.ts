import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { SeededRandom } from '../../../../src/base/random.ts';
import {
  bytesToProgress,
  fitProgress,
  initialProgress,
  progressToBytes,
} from '../../../../src/features/bridges/machine/progress.ts';
import { SendWindow, type WindowItem } from '../../../../src/features/bridges/machine/send-window.ts';
import { addsUp } from '../../../testing/scenarios/bridges/bridge-checker.ts';

const rules = {
  batchMessages: 4,
  batchBytes: 30,
  batchWaitMs: 2,
  rate: Infinity,
  attempts: 3,
  backoffMs: 5,
  backoffMaxMs: 20,
};
const end = 101;

function runSeed(seed: number, kind: 'retry' | 'wait' = 'retry', stepMs = 1): void {
  const random = new SeededRandom(seed);
  const newest = new Map<string, number>();
  let window = new SendWindow<WindowItem>(rules, initialProgress);
  let batch: readonly WindowItem[] | undefined;
  let delivered = 0;
  const answer = (nowMs: number, items: readonly WindowItem[]): void => {
    const failing = `${random.below(6)}`;
    for (const { key, sequence } of items.filter((item) => item.key !== failing)) {
      assert.ok(sequence > (newest.get(key) ?? 0), `the order of seed ${seed}`);
      newest.set(key, sequence);
      delivered += 1;
    }
    const failures = items.flatMap(({ key }, index) =>
      key === failing ? [{ index, kind, reason: key === '0' ? 'one' : 'other' }] : [],
    );
    for (const { item, reason } of window.settle(nowMs, items, failures)) window.drop(item, reason);
  };
  for (let nowMs = 0; nowMs < 2000 * stepMs; nowMs += stepMs) {
    const step = random.below(40);
    const sequence = window.expectedSequence;
    if (step === 0) {
      window = new SendWindow(rules, bytesToProgress(progressToBytes({ ...initialProgress, ...window.progress() })));
    } else if (step === 1) window.requeueInFlight();
    else if (step === 2) window.skip(Math.min(end, sequence + 2), 'queue-limit');
    else if (step < 20 && sequence < end) {
      window.add(nowMs, { sequence, key: `${sequence % 3}`, bytes: step, attempts: 0, stage: 'new' }, true);
    } else if (window.batchesInFlight === 0) batch = window.take(nowMs);
    else answer(nowMs, batch ?? []);
    assert.ok(addsUp(window.counters(end)), `the sum of seed ${seed}`);
  }
  const counters = window.counters(end);
  assert.deepEqual([counters.delivered, counters.waiting, counters.inFlight], [delivered, 0, 0]);
}

describe('the send window of a bridge', function () {
  this.timeout(60_000);

  it('reports no error for a key that is expected to wait, until its messages fill the window', () => {
    const window = new SendWindow<WindowItem>({ ...rules, isWaitingNormal: true }, initialProgress);
    const add = (key: string, bytes: number): void =>
      window.add(0, { sequence: window.expectedSequence, key, bytes, attempts: 0, stage: 'new' }, true);
    for (const key of ['removed', 'other']) add(key, 1);
    window.settle(10, window.take(10) ?? [], [{ index: 0, kind: 'wait', reason: 'a removal' }]);
    assert.deepEqual([window.trouble, [...window.waitingKeys]], [undefined, ['removed']]);
    assert.deepEqual([window.findOldest(new Set()), window.findOldest(window.waitingKeys)], [1, 3]);
    add('removed', 64 * 1024 * 1024);
    assert.equal(window.trouble, 'a removal');
  });

  it('accounts for every message and keeps the order of each key after every step', () => {
    for (let seed = 1; seed <= 100; seed += 1) runSeed(seed);
  });

  it('keeps its invariants and forgets no key when keys wait for their server', () => {
    for (let seed = 1; seed <= 20; seed += 1) runSeed(seed, 'wait', 200);
  });

  it('holds back a key that waits for its server, and counts no attempt while others are delivered', () => {
    const window = new SendWindow<WindowItem>(rules, initialProgress);
    const add = (key: string): void =>
      window.add(0, { sequence: window.expectedSequence, key, bytes: 1, attempts: 0, stage: 'new' }, true);
    add('away');
    for (let round = 1; round <= 3 * rules.attempts; round += 1) {
      add('here');
      const batch = window.take(round * 5000) ?? [];
      assert.deepEqual(window.settle(round * 5000, batch, [{ index: 0, kind: 'wait', reason: 'no broker' }]), []);
      assert.deepEqual([batch.map(({ key }) => key), window.trouble], [['away', 'here'], 'no broker']);
    }
    window.settle(60_000, window.take(60_000) ?? [], []);
    assert.deepEqual([window.counters(11).delivered, window.trouble], [10, undefined]);
  });

  it('probes each unavailable part of a server with one key at a time, and releases its keys on success', () => {
    const window = new SendWindow<WindowItem>({ ...rules, batchMessages: 10 }, initialProgress);
    for (const key of ['a1', 'a2', 'a3', 'b1', 'b2', 'b3']) {
      window.add(0, { sequence: window.expectedSequence, key, bytes: 1, attempts: 0, stage: 'new' }, true);
    }
    const send = (nowMs: number, away: string): string => {
      const batch = window.take(nowMs) ?? [];
      const failures = batch.map(({ key }, index) => ({ index, kind: 'wait', reason: key.charAt(0) }) as const);
      window.settle(
        nowMs,
        batch,
        failures.filter(({ reason }) => away.includes(reason)),
      );
      return batch.map(({ key }) => key).join();
    };
    assert.deepEqual(
      [send(10, 'ab'), send(2010, 'ab'), send(4010, 'a'), send(4010, 'a'), send(4010, 'a'), window.nextMs],
      ['a1,a2,a3,b1,b2,b3', 'a1,b1', 'a2,b2', 'b1,b3', '', 6010],
    );
    assert.deepEqual([send(6010, ''), send(6010, ''), window.trouble], ['a3', 'a1,a2', undefined]);
    assert.equal(window.nextMs, Infinity);
  });

  it('reads progress of version 1, even after its log has lost its tail', () => {
    const stored = bytesToProgress(readFileSync(new URL('progress-1.json', import.meta.url)));
    const window = new SendWindow(rules, stored);
    assert.deepEqual([window.expectedSequence, window.counters(12).waiting], [4, 5]);
    const counters = new SendWindow(rules, fitProgress(stored, 9)).counters(9);
    assert.deepEqual([counters.waiting, counters.dropped.damaged, addsUp(counters)], [2, 2, true]);
    assert.throws(() => bytesToProgress(Buffer.from('{"version":2}')), { code: 'incompatible' });
  });
});
