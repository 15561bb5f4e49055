import assert from 'node:assert/strict';
import { toMonotonicMs, toWallMs } from '../../../src/base/clock.ts';
import { ClockCheck, probationMs } from '../../../src/base/time/clock-check.ts';

const minuteMs = 60_000;
const hourMs = 3_600_000;
const dayMs = 86_400_000;
const yearMs = 365 * dayMs;

/** A machine whose wall clock is `offsetMs` ahead of the true time. */
class Machine {
  trueMs = Date.UTC(2030, 0, 1);
  offsetMs: number;
  check: ClockCheck;
  #upMs = 0;

  constructor(offsetMs = 0) {
    this.offsetMs = offsetMs;
    this.check = this.#createCheck();
  }

  get wallMs(): number {
    return this.trueMs + this.offsetMs;
  }

  get stampErrorMs(): number {
    return this.check.toTimestampMs(this.wallMs) - this.trueMs;
  }

  /** Returns `aheadMs` afterwards. Other machines with these offsets vote each ten minutes. */
  run(durationMs: number, ...others: readonly number[]): number {
    for (let leftMs = durationMs; ; leftMs -= 10 * minuteMs) {
      for (const [index, offsetMs] of others.entries()) this.check.recordVote(`m${index}`, this.trueMs + offsetMs);
      const aheadMs = this.check.aheadMs();
      if (leftMs <= 0) return aheadMs;
      this.trueMs += Math.min(leftMs, 10 * minuteMs);
      this.#upMs += Math.min(leftMs, 10 * minuteMs);
    }
  }

  restart(downMs: number, offsetMs = this.offsetMs): void {
    const { savedState } = this.check;
    [this.trueMs, this.offsetMs, this.#upMs] = [this.trueMs + downMs, offsetMs, 0];
    this.check = this.#createCheck();
    this.check.restore(savedState);
  }

  #createCheck(): ClockCheck {
    const clock = { now: () => toMonotonicMs(this.#upMs), wallMs: () => toWallMs(this.wallMs) };
    return new ClockCheck(
      clock,
      () => false,
      () => undefined,
    );
  }
}

describe('the clock check', () => {
  it('distrusts a forward jump for an hour, or until the clock jumps back', () => {
    const [stays, returns] = [new Machine(), new Machine()];
    stays.offsetMs = returns.offsetMs = yearMs;
    assert.deepEqual([stays.run(probationMs - 1), stays.check.fault?.kind, stays.run(1)], [yearMs, 'jumped', 0]);
    returns.run(minuteMs);
    returns.offsetMs = 0;
    assert.deepEqual([returns.run(0), returns.check.fault], [0, undefined]);
  });

  it('resumes that hour after a restart, and does not end it after one long downtime', () => {
    const machine = new Machine();
    machine.offsetMs = yearMs;
    machine.run(10 * minuteMs);
    machine.restart(10 * hourMs);
    assert.deepEqual([machine.run(19 * minuteMs), machine.run(minuteMs)], [yearMs, 0]);
  });

  it('distrusts a clock that jumped while the node was down, but accepts an overnight downtime', () => {
    const machine = new Machine();
    machine.restart(12 * hourMs);
    assert.equal(machine.run(0), 0);
    machine.restart(0, yearMs);
    assert.deepEqual([machine.run(59 * minuteMs), machine.check.fault?.kind], [yearMs, 'downtime']);
  });

  it('distrusts a clock while most machines are behind it, and for an hour after they are gone', () => {
    const machine = new Machine(yearMs);
    assert.deepEqual([machine.run(3 * dayMs, 0, 0), machine.run(probationMs - 1)], [yearMs, yearMs]);
    machine.restart(minuteMs);
    assert.deepEqual([machine.run(50 * minuteMs), machine.run(10 * minuteMs)], [yearMs, 0]);
  });

  it('distrusts a jump for a day if the only other machine is behind', () => {
    const machine = new Machine();
    machine.offsetMs = yearMs;
    assert.deepEqual([machine.run(23 * hourMs, 0), machine.run(hourMs, 0)], [yearMs, 0]);
  });

  it('trusts two correct clocks after a weekend of downtime, and flags a third that stood still', () => {
    const [right, wrong] = [new Machine(), new Machine()];
    right.restart(3 * dayMs);
    wrong.restart(3 * dayMs, -3 * dayMs);
    assert.deepEqual([right.run(probationMs, 0, -3 * dayMs), right.check.fault], [0, undefined]);
    assert.deepEqual([wrong.run(0, 0, 0), wrong.check.fault], [0, { kind: 'outvoted', aheadMs: -3 * dayMs }]);
  });

  it('never lets other machines increase the apparent age of data', () => {
    const machine = new Machine();
    assert.deepEqual([machine.run(dayMs, 30 * dayMs, yearMs), machine.check.ageUncertaintyMs(0)], [0, 0]);
  });

  it('is held back neither by one machine that is behind, nor by clocks that were never set', () => {
    for (const others of [[-yearMs], [-yearMs, 0], [-50 * yearMs, -50 * yearMs]]) {
      assert.equal(new Machine().run(minuteMs, ...others), 0);
    }
  });

  it('trusts the clock again an hour after a suspend, regardless of earlier votes', () => {
    const machine = new Machine();
    machine.run(0, 0, 0);
    machine.trueMs += 8 * hourMs;
    assert.deepEqual([machine.run(0), machine.run(probationMs), machine.check.fault], [8 * hourMs, 0, undefined]);
  });

  it('keeps its lag bounded on a machine that sleeps every twenty minutes', () => {
    const machine = new Machine();
    for (let round = 0; round < 100; round += 1) {
      machine.trueMs += hourMs;
      assert.ok(machine.run(20 * minuteMs) <= 6 * hourMs);
    }
  });

  it('keeps its lag bounded in a program that only runs for seconds', () => {
    for (const downMs of [dayMs - hourMs, 2 * dayMs]) {
      const machine = new Machine();
      machine.restart(3 * dayMs);
      const doubts = Array.from({ length: 30 }, () => (machine.restart(downMs), machine.run(5000)));
      assert.ok(Math.max(...doubts.slice(5)) <= (downMs < dayMs ? 0 : 4 * downMs), doubts.join());
    }
  });

  it('immediately adopts the earlier time when a clock is corrected backwards', () => {
    const machine = new Machine(2 * hourMs);
    machine.offsetMs = 0;
    assert.deepEqual([machine.run(0), machine.run(probationMs), machine.check.fault], [0, 0, undefined]);
  });

  it('immediately trusts a clock that is set for the first time', () => {
    const machine = new Machine(-50 * yearMs);
    machine.offsetMs = 0;
    assert.equal(machine.run(0), 0);
  });

  it('computes the true age of data that was timestamped during a forward jump', () => {
    const machine = new Machine();
    const before = machine.wallMs;
    machine.offsetMs = yearMs;
    assert.deepEqual(
      [machine.check.ageUncertaintyMs(before), machine.check.ageUncertaintyMs(machine.wallMs)],
      [yearMs, 0],
    );
  });

  it('stamps with the previous time for an hour after a backward jump of over a day, even across a restart', () => {
    const [far, near] = [new Machine(), new Machine()];
    assert.deepEqual([far.stampErrorMs, near.stampErrorMs], [0, 0]);
    [far.offsetMs, near.offsetMs] = [-yearMs, -dayMs];
    assert.deepEqual([far.stampErrorMs, far.check.ageUncertaintyMs(0), near.stampErrorMs], [0, yearMs, -dayMs]);
    far.restart(0);
    assert.equal(far.stampErrorMs, 0);
    far.run(probationMs);
    assert.equal(far.stampErrorMs, -yearMs);
  });

  it('stamps with the time of other machines only if most clocks agree on it and it differs by over a day', () => {
    const cases: readonly (readonly [errorMs: number, ownMs: number, ...othersMs: number[]])[] = [
      [0, -yearMs, 0, 0],
      [0, 0, yearMs],
      [0, 0, 30 * dayMs, yearMs],
      [0, yearMs, 0, 0],
      [0, 2 * dayMs, 0, 0],
      [dayMs, dayMs, 0, 0],
      [0, 0, -yearMs],
      [0, 0, -yearMs, -30 * dayMs],
      [0, 0, 0, -yearMs, -yearMs],
      [-yearMs, 0, -yearMs, -yearMs],
      [0, 0, 0, yearMs, yearMs],
      [-yearMs, -yearMs, 0],
    ];
    for (const [errorMs, ownMs, ...othersMs] of cases) {
      const machine = new Machine(ownMs);
      machine.run(2 * dayMs, ...othersMs);
      assert.equal(machine.stampErrorMs, errorMs, `${ownMs} beside ${othersMs.join()}`);
    }
  });

  it('stamps with the previous time for a day after a large forward jump that the only peer did not make', () => {
    const machine = new Machine();
    machine.run(0, 0);
    machine.offsetMs = yearMs;
    assert.equal(machine.stampErrorMs, 0);
    machine.run(dayMs - 1, 0);
    assert.deepEqual(
      [machine.stampErrorMs, machine.check.ageUncertaintyMs(0), machine.check.isFarAhead()],
      [0, 0, false],
    );
    machine.run(1, 0);
    assert.equal(machine.stampErrorMs, yearMs);
  });

  it('keeps its timestamps if most machines return from a power cut with the date of their OS image', () => {
    const [running, restarted] = [new Machine(), new Machine()];
    running.run(hourMs, 0, 0);
    restarted.restart(minuteMs);
    for (const machine of [running, restarted]) {
      machine.run(2 * dayMs, -yearMs, -yearMs);
      assert.deepEqual([machine.stampErrorMs, machine.check.fault?.kind], [0, 'outvoted']);
    }
  });

  it('stamps with the majority time after jumping ahead of it, even while the node was down', () => {
    const [running, restarted] = [new Machine(), new Machine()];
    for (const machine of [running, restarted]) machine.run(hourMs, 0, 0);
    running.offsetMs = 30 * dayMs;
    restarted.restart(minuteMs, yearMs);
    for (const machine of [running, restarted]) {
      machine.run(2 * dayMs, 0, 0);
      assert.equal(machine.stampErrorMs, 0);
    }
  });

  it('does not move timestamps back after a suspend, a downtime, a restart, or a late NTP correction', () => {
    const changes: Record<string, (machine: Machine) => unknown> = {
      suspend: (machine) => (machine.run(hourMs, 0, 0), (machine.trueMs += 30 * dayMs)),
      downtime: (machine) => (machine.run(hourMs), machine.restart(yearMs)),
      'a small step after a downtime': (machine) => {
        machine.restart(yearMs, -hourMs);
        machine.run(0, -hourMs);
        machine.offsetMs = 0;
      },
      restart: (machine) => (machine.run(hourMs, 0), (machine.trueMs += yearMs), machine.run(0), machine.restart(0)),
      'a jump of a node that is alone': (machine) => (machine.run(dayMs), (machine.trueMs += yearMs)),
      'a jump that others confirm': (machine) => (machine.run(0, 0), (machine.trueMs += yearMs), machine.run(0, 0)),
    };
    for (const [name, change] of Object.entries(changes)) {
      const machine = new Machine();
      change(machine);
      assert.equal(machine.stampErrorMs, 0, name);
      assert.ok(machine.check.ageUncertaintyMs(0) >= 30 * dayMs, name);
    }
  });

  it('uses an earlier time as its reference only if most clocks agree on it', () => {
    const cases: readonly (readonly [leadMs: number, ownMs: number, ...othersMs: number[]])[] = [
      [0, yearMs, 0, 0],
      [hourMs, hourMs, 0, 0],
      [0, 0, -yearMs],
      [0, 0, -yearMs, 0],
      [0, 0, -yearMs, -dayMs],
      [0, 0, 0, -yearMs, -yearMs],
      [0, 0, yearMs, yearMs],
    ];
    for (const [leadMs, ownMs, ...othersMs] of cases) {
      const machine = new Machine(ownMs);
      machine.run(minuteMs, ...othersMs);
      assert.equal(machine.check.aheadOfMajorityMs(machine.wallMs), leadMs, `${ownMs} beside ${othersMs.join()}`);
    }
  });

  it('ignores votes from before a jump, which may have been a suspend', () => {
    const machine = new Machine();
    machine.run(0, 0, 0);
    machine.offsetMs = dayMs;
    const leadsMs = [[], [0], [0, 0]].map(
      (others) => (machine.run(0, ...others), machine.check.aheadOfMajorityMs(machine.wallMs)),
    );
    machine.offsetMs = 0;
    assert.deepEqual([...leadsMs, machine.check.aheadOfMajorityMs(machine.wallMs)], [0, 0, dayMs, 0]);
  });

  it('immediately stamps with a clock that was corrected backwards if another machine confirms it', () => {
    const machine = new Machine(yearMs);
    machine.run(minuteMs, 0);
    machine.offsetMs = 0;
    assert.deepEqual([machine.stampErrorMs, machine.check.fault], [0, undefined]);
  });
});
