import assert from 'node:assert/strict';
import { WriteTimeSlice } from '../../../src/io/transport/write-time-slice.ts';
import { SpentClock } from '../../spent-clock.ts';

function write(timeSlice: WriteTimeSlice, clock: SpentClock, ms: number, onWritten: () => void): void {
  timeSlice.write(() => {
    clock.spend(ms);
    onWritten();
  });
}

describe('the time slice for writing to clients', () => {
  it('writes for 15 ms in a turn, in order', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const written: number[] = [];
    const all = Array.from({ length: 50 }, (_, at) => at);
    for (const at of all) write(timeSlice, clock, 1, () => written.push(at));
    assert.deepEqual(
      clock.countTurns(() => written.length),
      [15, 15, 15, 5],
    );
    assert.deepEqual(written, all);
  });

  it('writes no second time slice at the end of a turn that has used one', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    let written = 0;
    for (let count = 0; count < 50; count += 1) write(timeSlice, clock, 1, () => (written += 1));
    clock.endTurn();
    assert.equal(written, 15);
    clock.endTurn();
    assert.equal(written, 30);
  });

  it('writes nothing in a turn in which a sender has produced messages for 25 ms, and then resumes the sender', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const begunAt = clock.now();
    const log: unknown[] = [];
    const all = Array.from({ length: 300 }, (_, at) => at);
    for (const at of all) {
      timeSlice.countMessage(10);
      clock.afterTurn(() => write(timeSlice, clock, 1, () => log.push(at)));
    }
    clock.spend(25);
    assert.ok(timeSlice.mustWait(begunAt));
    timeSlice.whenResumed(() => log.push('read'));
    clock.endTurn();
    assert.equal(log.length, 0);
    clock.countTurns(() => 0);
    assert.deepEqual(log, [...all, 'read']);
  });

  it('pauses senders after 16 MiB until that is written, and then lets them take turns', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const log: string[] = [];
    const send = (name: string, left: number): void => {
      log.push(name);
      timeSlice.countMessage(17 * 2 ** 20);
      for (let count = 0; count < 2; count += 1) write(timeSlice, clock, 20, () => log.push('w'));
      if (left > 0 && timeSlice.mustWait(clock.now())) timeSlice.whenResumed(() => send(name, left - 1));
    };
    send('a', 2);
    timeSlice.whenResumed(() => send('b', 0));
    clock.countTurns(() => 0);
    assert.equal(log.join(' '), 'a w w a w w b w w a w w');
    assert.ok(!timeSlice.isBehind);
  });

  it('pauses a sender that has produced messages for 25 ms', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const begunAt = clock.now();
    const answers = [24, 1].map((ms) => {
      for (let count = 0; count < 400; count += 1) timeSlice.countMessage(10);
      clock.spend(ms);
      return timeSlice.mustWait(begunAt);
    });
    assert.deepEqual(answers, [false, true]);
  });

  it('pauses a sender whose packets take long without producing messages', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    const begunAt = clock.now();
    const answers = Array.from({ length: 20 }, () => {
      clock.spend(2);
      return timeSlice.mustWait(begunAt);
    });
    assert.equal(answers.indexOf(true), 15);
  });

  it('pauses senders whose backlogs have taken 25 ms in total', () => {
    const timeSlice = new WriteTimeSlice(new SpentClock());
    const answers = [12, 12, 1].map((ms) => {
      timeSlice.countBacklog(ms);
      return timeSlice.isBehind;
    });
    assert.deepEqual(answers, [false, false, true]);
  });

  it('writes everything in one step when more than 64 MiB are queued', () => {
    const clock = new SpentClock();
    const timeSlice = new WriteTimeSlice(clock);
    let written = 0;
    timeSlice.countMessage(65 * 2 ** 20);
    for (let count = 0; count < 50; count += 1) write(timeSlice, clock, 1, () => (written += 1));
    assert.deepEqual(
      clock.countTurns(() => written),
      [15, 35],
    );
  });
});
