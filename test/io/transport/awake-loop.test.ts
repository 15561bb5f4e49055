import assert from 'node:assert/strict';
import { AwakeLoop } from '../../../src/io/transport/awake-loop.ts';
import { TurnClock } from './turn-clock.ts';

describe('awake loop', () => {
  it('polls in each turn until bytes arrive', () => {
    const { clock, loop } = create(500);
    loop.onSent();
    for (let turn = 0; turn < 10; turn += 1) assert.ok(clock.turn(0.04), `turn ${turn}`);
    loop.onReceived();
    assert.ok(clock.turn(0.04), 'the one that was planned');
    assert.equal(clock.turn(0.04), false);
  });

  it('sleeps after the maximum wait', () => {
    const { clock, loop } = create(500);
    loop.onSent();
    assert.equal(clock.turnsUntilAsleep(0.125), 4);
  });

  it('does not wait longer when more is sent meanwhile', () => {
    const { clock, loop } = create(500);
    loop.onSent();
    for (let turn = 0; turn < 3; turn += 1) clock.turn(0.125);
    loop.onSent();
    loop.onSent();
    assert.equal(clock.planned, 1);
    assert.equal(clock.turnsUntilAsleep(0.125), 1);
  });

  it('nearly always sleeps when a busy sender never gets a response', () => {
    const { clock, loop } = create(500);
    let turns = 0;
    for (let sent = 0; sent < 10_000; sent += 1) {
      loop.onSent();
      if (clock.turn(0.125)) turns += 1;
    }
    // A wait of four turns, and then 64 sends without one.
    assert.ok(turns < 800, `${turns} turns`);
  });

  it('ignores bytes that it did not wait for', () => {
    const { clock, loop } = create(500);
    loop.onReceived();
    assert.equal(clock.planned, 0);
  });

  it('backs off exponentially after sends without a response, but still waits after one in 65', () => {
    const { clock, loop } = create(500);
    assert.deepEqual(
      Array.from({ length: 9 }, () => waitInVain(clock, loop)),
      [0, 1, 2, 4, 8, 16, 32, 64, 64],
    );
  });

  it('halves the number of ignored sends with each timely response', () => {
    const { clock, loop } = create(500);
    for (let wait = 0; wait < 5; wait += 1) waitInVain(clock, loop);
    // 16 sends are ignored, and 32 after the next wait without an answer; two answers make that 8.
    for (let sent = 0; sent < 16; sent += 1) loop.onSent();
    for (let answer = 0; answer < 2; answer += 1) {
      loop.onSent();
      assert.equal(clock.planned, 1, `answer ${answer}`);
      loop.onReceived();
      clock.turn(0.125);
    }
    assert.equal(waitInVain(clock, loop), 0);
    assert.equal(waitInVain(clock, loop), 8);
  });
});

/** Sends until a wait begins, and lets it end without an answer. Returns how many sends were ignored before it. */
function waitInVain(clock: TurnClock, loop: AwakeLoop): number {
  let wentBy = 0;
  for (loop.onSent(); clock.planned === 0; loop.onSent()) {
    wentBy += 1;
    assert.ok(wentBy < 1000, 'it waits for one again');
  }
  clock.turnsUntilAsleep(0.125);
  return wentBy;
}

function create(awakeMaxUs: number): { readonly clock: TurnClock; readonly loop: AwakeLoop } {
  const clock = new TurnClock();
  return { clock, loop: new AwakeLoop({ clock, awakeMaxUs }) };
}
