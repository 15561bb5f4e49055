import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import type { DeviceRow } from '../../../../src/features/rollouts/machine/device-rows.ts';
import type { DeviceSnapshot, SendOutcome } from '../../../../src/features/rollouts/machine/firmware-status.ts';
import {
  countWaves,
  createHead,
  type RolloutSettings,
} from '../../../../src/features/rollouts/machine/rollout-head.ts';
import { resendAfterSilenceMs, RolloutMachine } from '../../../../src/features/rollouts/machine/rollout-machine.ts';

const settings: RolloutSettings = {
  name: 'two',
  revision: 1,
  product: 'p',
  labels: {},
  file: 'f',
  title: 'f',
  version: '2',
  protocol: 'json',
  property: 'firmware',
  waves: [{ percent: 100 }],
  wavePauseMs: 0,
  atOnce: 1000,
  failedPercentMax: 5,
  timeoutMs: 600_000,
  timeZone: 'UTC',
};

/** A machine with a driver that answers at once. */
class Bench {
  nowMs = 86_400_000;
  machine: RolloutMachine;
  facts: Partial<DeviceSnapshot> | undefined = {};
  outcome: SendOutcome = { kind: 'taken' };

  constructor(online: number, changes: Partial<RolloutSettings> = {}, absent = 0) {
    this.machine = this.#create(createHead('r', { ...settings, ...changes }, 0));
    for (let index = 0; index < absent + online; index += 1) {
      this.machine.onListed(this.machine.rows.add(`p/${index}`), index < absent ? 'absent' : 'online');
    }
    this.machine.onListEnd(true);
  }

  get row(): DeviceRow {
    return must(this.machine.rows.all[0], 'a row');
  }

  /** The orders that leave. */
  pass(durationMs = 0): readonly DeviceRow[] {
    const { machine } = this;
    const sent: DeviceRow[] = [];
    this.nowMs += durationMs;
    for (let idle = 0; idle < 2;) {
      const looks = machine.step();
      for (const row of looks) {
        machine.onChecked(row, this.facts && { isOnline: true, hasVersion: false, progress: [], ...this.facts });
      }
      for (const row of machine.takeOrders()) {
        sent.push(row);
        machine.onSent(row, this.outcome);
      }
      if (looks.length === 0) idle += 1;
    }
    return sent;
  }

  end(rows: readonly DeviceRow[], failed = 0): void {
    for (const row of rows.slice(0, failed)) this.machine.onProgress(row, { state: 'failed' });
    for (const row of rows.slice(failed)) this.machine.onVersion(row);
  }

  /** A new leader has only what was stored. */
  takeOver(): void {
    const { head, rows } = this.machine;
    this.machine = this.#create(head);
    for (const stored of rows.readPage(0)) this.machine.onListed(this.machine.restore(stored), 'online');
    this.machine.onListEnd(true);
  }

  #create(head: RolloutMachine['head']): RolloutMachine {
    const others = { findNewer: () => undefined, hasOpenOrder: () => false, countEarlierOpenOrders: () => 0 };
    const machine = new RolloutMachine(head, { nowMs: () => this.nowMs, offsetMs: () => 3_600_000, ...others });
    machine.onFile('abc');
    return machine;
  }
}

describe('features/rollouts/machine/rollout-machine', () => {
  const waves = [{ percent: 1 }, { percent: 10 }, { percent: 100 }];

  it('fills each wave with online devices, and starts the next wave when all have finished', () => {
    const bench = new Bench(500, { waves, wavePauseMs: 1000 }, 500);
    for (const size of [10, 90, 400]) {
      const sent = bench.pass(1000);
      assert.equal(sent.length, size);
      bench.end(sent.slice(1));
      assert.equal(bench.pass(1000).length, 0);
      bench.end(sent);
      assert.equal(bench.pass().length, 0);
    }
    bench.machine.onListEnd(true);
    assert.equal(bench.machine.head.state, 'running');
    bench.machine.onPresence(bench.row, true);
    assert.deepEqual([bench.pass(), bench.pass(1000)], [[], [bench.row]]);
  });

  it('halts above the failure threshold, and resets the count on resume', () => {
    const bench = new Bench(10_000, { waves, atOnce: 10 });
    bench.end(bench.pass(), 5);
    bench.end(bench.pass(), 1);
    assert.equal(bench.pass().length, 0);
    assert.equal(bench.machine.head.haltReason, '6 of 20 devices have failed in wave 1, which is more than 5%');
    bench.takeOver();
    assert.equal(bench.pass().length, 0);
    bench.machine.control('resume');
    assert.equal(bench.pass().length, 10);
  });

  it('halts a wave of 10 at its first failure, and a wave of 100 at its sixth', () => {
    const stateAfter = (size: number, failed: number): string => {
      const bench = new Bench(1000, { waves: [{ count: size }, { percent: 100 }] });
      bench.end(bench.pass().slice(0, failed), failed);
      bench.pass();
      return bench.machine.head.state;
    };
    assert.deepEqual([stateAfter(10, 1), stateAfter(100, 5), stateAfter(100, 6)], ['halted', 'running', 'halted']);
  });

  it('tolerates 20 failures after 400 orders in a wave of 1,000', () => {
    const stateAfter = (failed: number): string => {
      const bench = new Bench(1000, { waves: [{ percent: 100 }], atOnce: 400 });
      const ordered = bench.pass();
      assert.equal(ordered.length, 400);
      bench.end(ordered.slice(0, failed), failed);
      bench.pass();
      return bench.machine.head.state;
    };
    assert.deepEqual([stateAfter(20), stateAfter(21)], ['running', 'halted']);
  });

  it('keeps the failure count across a pause', () => {
    const bench = new Bench(1000, { atOnce: 5 });
    bench.end(bench.pass(), 5);
    for (const action of ['pause', 'resume'] as const) bench.machine.control(action);
    bench.end(bench.pass(), 1);
    assert.deepEqual([bench.pass().length, bench.machine.head.state], [0, 'halted']);
  });

  it('respects hours that span midnight, in local time', () => {
    const bench = new Bench(3, { atOnce: 1, hours: { from: 23 * 60, to: 60 } });
    const counts = [0, 22 * 60 - 1, 1, 119, 1].map((minutes) => {
      const sent = bench.pass(minutes * 60_000);
      bench.end(sent);
      return sent.length;
    });
    assert.deepEqual(counts, [0, 0, 1, 1, 0]);
  });

  it('fails a device at its deadline only if its state can be read, and accepts a late version', () => {
    const bench = new Bench(1);
    bench.pass();
    bench.facts = undefined;
    bench.pass(600_000);
    assert.equal(bench.row.state, 'ordered');
    bench.facts = {};
    bench.pass(resendAfterSilenceMs);
    assert.equal(bench.row.reason, 'it was still ordered at its deadline');
    bench.facts = { hasVersion: true };
    bench.machine.onPresence(bench.row, true);
    bench.pass(1000);
    assert.equal(bench.row.state, 'done');
  });

  it('resends an unconfirmed order twice, but only after all nodes have reported no progress', () => {
    const bench = new Bench(1);
    bench.outcome = { kind: 'unknown' };
    assert.deepEqual([bench.pass().length, bench.pass(resendAfterSilenceMs - 1).length], [1, 0]);
    bench.facts = { isPartial: true };
    assert.equal(bench.pass(resendAfterSilenceMs).length, 0);
    bench.facts = {};
    assert.deepEqual(
      [1, 2, 3].map(() => bench.pass(resendAfterSilenceMs).length),
      [1, 1, 0],
    );
  });

  for (const [what, orderId, repeats] of [
    ['its order', 'r-0', 0],
    ['another order', 'q-0', 1],
  ] as const) {
    it(`resends ${repeats} times after a takeover, if a node has received progress of ${what}`, () => {
      const bench = new Bench(1);
      bench.outcome = { kind: 'unknown' };
      bench.pass();
      bench.takeOver();
      bench.facts = { progress: [{ state: 'downloading', orderId, atMs: 0 }] };
      assert.deepEqual([bench.pass().length, bench.pass(resendAfterSilenceMs).length], [0, repeats]);
    });
  }

  for (const way of ['is sent', 'is asked for']) {
    it(`gives a device its full timeout if its order ${way} late, also after a takeover`, () => {
      const bench = new Bench(2, { atOnce: 1, failedPercentMax: 100 });
      bench.outcome = { kind: 'unknown' };
      bench.pass();
      bench.facts = { isOnline: false };
      bench.pass(500_000);
      [bench.facts, bench.outcome] = [{}, { kind: 'taken' }];
      if (way === 'is sent') assert.deepEqual(bench.pass(resendAfterSilenceMs), [bench.row]);
      else bench.machine.onPull(bench.row);
      bench.machine.onProgress(bench.row, { state: 'downloading' });
      bench.takeOver();
      assert.deepEqual([bench.pass(599_000).length, bench.row.state], [0, 'downloading']);
      assert.equal(bench.pass(resendAfterSilenceMs).length, 1);
    });
  }

  it('counts progress without an id that arrived before the device polled a new leader', () => {
    const bench = new Bench(1);
    bench.outcome = { kind: 'unknown' };
    bench.pass();
    bench.facts = { progress: [{ state: 'downloading', atMs: bench.nowMs + 1000 }] };
    bench.nowMs += 10_000;
    bench.takeOver();
    bench.machine.onPull(bench.row);
    assert.deepEqual([bench.pass(resendAfterSilenceMs).length, bench.row.state], [0, 'downloading']);
  });

  it('does not let a device extend its deadline forever by polling', () => {
    const bench = new Bench(1);
    bench.outcome = { kind: 'unknown' };
    for (let ask = 0; ask < 100; ask += 1) {
      bench.pass(resendAfterSilenceMs / 2);
      bench.machine.onPull(bench.row);
    }
    assert.equal(bench.row.state, 'failed');
  });

  it('does not return an expired order to a polling device while sending is paused', () => {
    const bench = new Bench(1);
    bench.pass();
    bench.machine.control('pause');
    assert.equal(bench.machine.mayReplyToPull(bench.row), true);
    bench.nowMs += 600_000;
    bench.takeOver();
    assert.equal(bench.machine.mayReplyToPull(bench.row), false);
  });

  it('stores about 100 bytes of a failure reason, whatever characters a device sends', () => {
    const bench = new Bench(4);
    const errors = ['x', '\u001B', '"', '\u{1F4A1}'].map((mark) => mark.repeat(200));
    for (const row of bench.pass()) bench.machine.onProgress(row, { state: 'failed', error: errors[row.index] });
    assert.deepEqual(
      bench.machine.rows.readPage(0).map((row) => Buffer.byteLength(JSON.stringify(row.at(-1)))),
      [102, 102, 102, 102],
    );
  });

  it('ignores the failure of an earlier attempt, even with a timestamp in the future', () => {
    const bench = new Bench(1);
    bench.facts = { progress: [{ state: 'failed', atMs: bench.nowMs + 3000 }] };
    bench.pass();
    bench.pass(5000);
    assert.equal(bench.row.state, 'ordered');
  });

  it('does not count an unsent order against the concurrency limit, and retries with backoff', () => {
    const bench = new Bench(1);
    bench.outcome = { kind: 'unsent' };
    const tries = Array.from({ length: 8 }, () => bench.pass(1000).length);
    assert.deepEqual([tries, bench.machine.rows.ordered], [[1, 1, 0, 1, 0, 0, 0, 1], 0]);
  });

  it('admits a polling device within the concurrency limit, without pushing an order', () => {
    const bench = new Bench(0, { atOnce: 1 }, 2);
    const { machine, row } = bench;
    assert.deepEqual(
      machine.rows.all.map((one) => machine.onPull(one)),
      [true, false],
    );
    machine.onChecked(row, { isOnline: true, hasVersion: false, progress: [] });
    assert.deepEqual([machine.takeOrders(), machine.mayReplyToPull(row)], [[], true]);
    machine.control('pause');
    assert.equal(machine.mayReplyToPull(row), false);
  });

  it('keeps a device that is missing from a listing, until a check confirms its removal', () => {
    const bench = new Bench(0, {}, 1);
    for (const [leftBecause, state] of [
      [undefined, 'waiting'],
      ['it was removed', 'skipped'],
    ] as const) {
      bench.facts = { isOnline: false, leftBecause };
      bench.machine.onListed(bench.row, 'missing');
      bench.pass(1000);
      assert.equal(bench.row.state, state);
    }
  });
});

describe('the orders of each wave', () => {
  const head = createHead(
    'r',
    { ...settings, waves: [{ count: 20 }, { percent: 10 }, { percent: 50 }, { percent: 100 }] },
    0,
  );
  const count = (ordered: number, waiting: number): string =>
    countWaves(head, { total: 100, ordered, waiting })
      .map((wave) => `${wave.ordered}/${wave.size}`)
      .join(' ');

  it('fill one wave after the other', () => {
    assert.equal(count(25, 75), '20/20 0/0 5/30 0/50');
  });

  it('reserve no capacity for devices that already have the version', () => {
    assert.equal(count(25, 5), '20/20 0/0 5/10 0/0');
  });
});
