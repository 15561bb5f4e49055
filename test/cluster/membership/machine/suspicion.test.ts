import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { Dissemination } from '../../../../src/cluster/membership/machine/dissemination.ts';
import { resolveSwimOptions } from '../../../../src/cluster/membership/machine/swim-options.ts';
import { lanSwim, localSwim, wanSwim } from '../../../../src/cluster/membership/machine/swim-profiles.ts';
import { RoundTrips } from '../../../../src/cluster/membership/machine/round-trips.ts';
import { Suspicions, suspicionMs, suspicionTimes } from '../../../../src/cluster/membership/machine/suspicion.ts';

const at = toMonotonicMs;

describe('the suspicion timeout', () => {
  it("follows Lifeguard's formula for the paper's figures", () => {
    const options = resolveSwimOptions({
      suspicionAlpha: 5,
      suspicionBeta: 6,
      suspicionConfirmations: 3,
      suspicionMinMs: 0,
    });
    const times = suspicionTimes(options, 128);
    assert.equal(Math.round(times.minMs), 10_536);
    assert.equal(Math.round(times.maxMs), 63_216);
    assert.deepEqual(
      [0, 1, 2, 3].map((count) => suspicionMs(times, count)),
      [63_216, 36_876, 21_468, 10_536].map((ms, index) => (index === 3 ? times.minMs : Math.floor(ms))),
    );
  });

  it('is never below 4.2 s, in any profile and at any size', () => {
    for (const profile of [{}, localSwim(), lanSwim(10_000), wanSwim(1000)]) {
      const options = resolveSwimOptions(profile);
      for (const members of [1, 2, 3, 5, 16, 128, 1000, 10_000]) {
        assert.ok(suspicionTimes(options, members).minMs >= 4200, `${members} members`);
      }
    }
  });

  it('does not wait for confirmations that no member could give', () => {
    const options = resolveSwimOptions();
    assert.equal(suspicionMs(suspicionTimes(options, 2), 0), 4200);
    assert.equal(suspicionTimes(options, 3).confirmations, 1);
    assert.equal(suspicionTimes(options, 5).confirmations, 3);
  });

  it('counts each accuser once, and drops to half a second after two refused connections', () => {
    const book = new Suspicions(resolveSwimOptions());
    const suspicion = book.start(at(0), { slot: 3, incarnation: 0 }, { members: 100 });
    assert.ok(book.confirm(suspicion, 'a', true));
    assert.ok(!book.confirm(suspicion, 'a', true));
    assert.equal(book.nextAt, 25_200);
    assert.ok(book.confirm(suspicion, 'b', false));
    const halfway: number = suspicion.dueAt;
    assert.ok(halfway < 25_200 && halfway > 4200);
    assert.ok(book.confirm(suspicion, 'c', true));
    assert.equal(book.nextAt, 500);
    assert.deepEqual(book.listExpired(at(499)), []);
    assert.deepEqual(book.listExpired(at(500)), [suspicion]);
  });

  it('is shortened by a single refused connection only if there is no third member', () => {
    const lengths = [2, 3].map((members) => {
      const book = new Suspicions(resolveSwimOptions());
      book.confirm(book.start(at(0), { slot: 1, incarnation: 0 }, { members }), 'a', true);
      return book.nextAt;
    });
    assert.deepEqual(lengths, [500, 25_200]);
  });

  it('is extended by the time in which the node could not receive', () => {
    const book = new Suspicions(resolveSwimOptions());
    book.start(at(0), { slot: 3, incarnation: 0 }, { members: 2 });
    book.postponeDeadlines(3000);
    assert.equal(book.nextAt, 7200);
    assert.deepEqual(book.listExpired(at(7199)), []);
  });

  it('is extended only by silence since the suspicion began, and by at most eight times the minimum', () => {
    const book = new Suspicions(resolveSwimOptions());
    const suspicion = book.start(at(1000), { slot: 3, incarnation: 0 }, { members: 2 });
    book.extendBySilence(at(3000), 2900);
    assert.equal(suspicion.dueAt, 1000 + 2000 + 4200);
    book.extendBySilence(at(100_000), 60_000);
    assert.equal(suspicion.dueAt, 1000 + 8 * 4200 + 4200);
    assert.equal(book.nextAt, suspicion.dueAt);
  });

  it('is not extended twice when the event loop stalls during a silence', () => {
    const book = new Suspicions(resolveSwimOptions());
    const suspicion = book.start(at(0), { slot: 3, incarnation: 0 }, { members: 2 });
    book.extendBySilence(at(60_000), 60_000);
    book.postponeDeadlines(60_000, true);
    assert.equal(suspicion.dueAt, 60_000 + 4200);
  });

  it('rejects a probe period that is too short for a nack', () => {
    assert.throws(() => resolveSwimOptions({ pingTimeoutMs: 600 }), { code: 'invalid-options' });
    assert.throws(() => resolveSwimOptions({ probePeriodMs: Number.NaN }), { code: 'invalid-options' });
    assert.throws(() => resolveSwimOptions({ label: '' }), { code: 'invalid-options' });
  });
});

describe('the adaptive ping timeout', () => {
  it('is the fixed value until there are samples, then 1.5 times the 99th percentile, within bounds', () => {
    const trips = new RoundTrips();
    assert.equal(trips.timeoutMs(50, 500), 500);
    for (let count = 0; count < 99; count += 1) trips.add(2);
    assert.equal(trips.timeoutMs(50, 500), 50);
    trips.add(100);
    trips.add(100);
    assert.equal(trips.timeoutMs(50, 500), 150);
    for (let count = 0; count < 10; count += 1) trips.add(5000);
    assert.equal(trips.timeoutMs(50, 500), 500);
  });
});

describe('an update', () => {
  const target = (space: number) => {
    const packed: string[] = [];
    return {
      packed,
      space,
      addBytes(bytes: Uint8Array): boolean {
        if (bytes.length > this.space) return false;
        this.space -= bytes.length;
        packed.push(String(bytes[0]));
        return true;
      },
    };
  };
  const freshness = { transmissionFraction: 0.5, transmissionsMin: 6 };
  const bytes = (mark: number, length = 100): Uint8Array => new Uint8Array(length).fill(mark);

  it('is transmitted as often as the formula specifies', () => {
    const update = new Dissemination(4, 100, freshness);
    update.add(1, bytes(1));
    let told = 0;
    while (update.pack(target(1400), 9) > 0) told += 1;
    assert.equal(told, 4);
    assert.equal(update.size, 0);
    assert.equal(update.transmissions(10), 8);
    assert.equal(update.transmissions(999), 12);
  });

  it('is sent least-sent first, then newest first, and fills the remaining space', () => {
    const update = new Dissemination(4, 100, freshness);
    update.add(1, bytes(1));
    update.pack(target(1400), 100);
    for (const mark of [2, 3, 4]) update.add(mark, bytes(mark));
    update.add(5, bytes(5, 900));
    const first = target(330);
    update.pack(first, 100);
    assert.deepEqual(first.packed, ['4', '3', '2']);
    const second = target(1150);
    update.pack(second, 100);
    assert.deepEqual(second.packed, ['5', '2', '3']);
  });

  it('replaces an earlier update about the same subject', () => {
    const update = new Dissemination(4, 100, freshness);
    update.add(1, bytes(1));
    update.add(1, bytes(2));
    const packed = target(1400);
    update.pack(packed, 100);
    assert.deepEqual(packed.packed, ['2']);
    assert.equal(update.size, 1);
  });

  it('that adds little inherits the transmission count of the one it replaces, up to a cap', () => {
    const tellingsOf = (earlier: number, toldMax: number): number => {
      const update = new Dissemination(4, 100, freshness);
      if (earlier >= 0) update.add(1, bytes(1));
      for (let told = 0; told < earlier; told += 1) update.pack(target(1400), 100);
      update.add(1, bytes(2), toldMax);
      let told = 0;
      while (update.pack(target(1400), 100) > 0) told += 1;
      return told;
    };
    assert.equal(tellingsOf(0, 6), 12);
    assert.equal(tellingsOf(2, 6), 10);
    assert.equal(tellingsOf(9, 6), 6);
    assert.equal(tellingsOf(-1, 6), 6);
    assert.equal(tellingsOf(9, 0), 12);
  });

  it('is fresh for a fraction of its transmissions, and for at least two rounds', () => {
    const freshFor = (members: number): number => {
      const update = new Dissemination(4, 100, freshness);
      update.add(1, bytes(1));
      let told = 0;
      for (; update.hasFresh; told += 1) update.pack(target(1400), members);
      return told;
    };
    assert.deepEqual([9, 99, 999, 9999, 99_999].map(freshFor), [4, 6, 6, 8, 10]);
  });

  it('keeps the queue fresh while it is fresh itself', () => {
    const update = new Dissemination(4, 100, freshness);
    assert.ok(!update.hasFresh);
    for (const mark of [1, 2]) update.add(mark, bytes(mark));
    update.forget(1);
    assert.ok(update.hasFresh);
    update.add(2, bytes(3));
    for (let told = 0; told < 6; told += 1) update.pack(target(1400), 100);
    assert.ok(!update.hasFresh);
    assert.equal(update.size, 1);
    update.add(2, bytes(4));
    assert.ok(update.hasFresh);
  });

  it('that adds little is fresh only as long as the one it replaces would have been', () => {
    const update = new Dissemination(4, 100, freshness);
    update.add(1, bytes(1), 6);
    assert.ok(!update.hasFresh);
    update.add(2, bytes(2));
    update.pack(target(1400), 100);
    update.add(2, bytes(3), 6);
    for (let told = 0; told < 5; told += 1) {
      assert.ok(update.hasFresh);
      update.pack(target(1400), 100);
    }
    assert.ok(!update.hasFresh);
    assert.ok(update.has(2));
  });

  it('is dropped and counted if it is the most-sent one when the queue overflows', () => {
    const update = new Dissemination(4, 3, freshness);
    update.add(1, bytes(1));
    update.pack(target(1400), 100);
    for (const mark of [2, 3, 4]) update.add(mark, bytes(mark));
    assert.equal(update.size, 3);
    assert.equal(update.dropped, 1);
    assert.ok(!update.has(1));
  });
});
