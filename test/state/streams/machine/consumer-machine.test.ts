import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  type ConsumerEffects,
  ConsumerMachine,
  type ConsumerRules,
} from '../../../../src/state/streams/machine/consumer-machine.ts';

const rules: ConsumerRules = { ackWaitMs: 1000, retryMs: 10, retryMaxMs: 100, attemptsMax: 3, inFlightMax: 4 };

/** Records effects as short texts. */
class Effects implements ConsumerEffects {
  log: string[] = [];

  deliver(member: number, sequence: number, attempt: number): void {
    this.log.push(`${sequence}#${attempt} to ${member}`);
  }

  deadLetter(sequence: number, attempt: number, reason: string): void {
    this.log.push(`bury ${sequence}#${attempt}: ${reason}`);
  }

  forget(sequence: number): void {
    this.log.push(`forget ${sequence}`);
  }

  take(): string[] {
    const { log } = this;
    this.log = [];
    return log;
  }
}

describe('ConsumerMachine', () => {
  it('delivers to members round-robin, as many events as they requested', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    assert.equal(machine.offerCapacity, 0);
    machine.addCredit(1, 2);
    machine.addCredit(2, 1);
    for (let sequence = 1; sequence <= 4; sequence += 1) machine.offer(sequence, `key ${sequence}`);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#1 to 1', '2#1 to 2', '3#1 to 1']);
    assert.deepEqual([machine.inFlight, machine.open, machine.position, machine.offerCapacity], [3, 4, 1, 4]);
  });

  it('parks an event until a member accepts its version, and holds back only its key', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.setFilter(1, (version) => version === 'old');
    machine.addCredit(1, 10);
    machine.offer(1, 'a', 0, 'new');
    machine.offer(2, 'a', 0, 'old');
    machine.offer(3, 'b', 0, 'old');
    machine.offer(4, 'c', 0, 'new');
    machine.offer(5, 'd', 0, 'new');
    machine.deliver(0, out);
    assert.deepEqual([out.take(), machine.firstParked?.sequence], [['3#1 to 1'], 1]);
    machine.done(4, out);
    machine.addCredit(2, 1);
    machine.deliver(0, out);
    assert.deepEqual([out.take(), machine.firstParked], [['forget 4', '1#1 to 2'], undefined]);
    machine.done(1, out);
    machine.leave(0, 2, out);
    machine.deliver(0, out);
    assert.deepEqual([out.take(), machine.firstParked?.sequence], [['forget 1', '2#1 to 1'], 5]);
  });

  it('takes an event back only from the member that has it, only once, and keeps the order of its key', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 5);
    machine.offer(1, 'a', 1);
    machine.offer(2, 'a');
    machine.deliver(0, out);
    machine.addCredit(2, 5);
    for (const other of [2, undefined]) machine.giveBack(1, other);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#2 to 1']);
    machine.giveBack(1, 1);
    machine.giveBack(1, 1);
    assert.deepEqual(machine.state().open[0], { sequence: 1, attempt: 1 });
    machine.deliver(0, out);
    machine.done(1, out);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#2 to 2', 'forget 1', '2#1 to 2']);
  });

  it('counts an attempt once, although the event was returned and redelivered', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 2);
    machine.offer(1, 'a');
    machine.offer(2, 'b', 1);
    machine.deliver(0, out);
    for (const sequence of [1, 2]) machine.giveBack(sequence, 1);
    machine.addCredit(2, 2);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#1 to 1', '2#2 to 1', '1#1 to 2', '2#2 to 2']);
    assert.deepEqual([machine.delivered, machine.redelivered], [2, 1]);
  });

  it('delivers the events of one key one at a time, in order, also after a failure', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 100);
    for (const [sequence, key] of [
      [1, 'a'],
      [2, 'a'],
      [3, 'b'],
    ] as const) {
      machine.offer(sequence, key);
    }
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#1 to 1', '3#1 to 1']);
    machine.later(0, 1, {}, out);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), []);
    assert.equal(machine.nextMs, 10);
    machine.tick(10, out);
    machine.deliver(10, out);
    assert.deepEqual(out.take(), ['1#2 to 1']);
    machine.done(1, out);
    machine.deliver(10, out);
    assert.deepEqual(out.take(), ['forget 1', '2#1 to 1']);
  });

  it('redelivers an unacknowledged event with growing backoff, and then dead-letters it', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 100);
    machine.offer(1, 'a');
    machine.deliver(0, out);
    machine.tick(999, out);
    assert.equal(machine.inFlight, 1);
    machine.tick(1000, out);
    assert.equal(machine.nextMs, 1010);
    machine.tick(1010, out);
    machine.deliver(1010, out);
    machine.stillWorking(1500, 1);
    machine.tick(2010, out);
    assert.equal(machine.nextMs, 2500);
    machine.later(2010, 1, {}, out);
    assert.equal(machine.nextMs, 2030);
    machine.tick(2030, out);
    machine.deliver(2030, out);
    assert.deepEqual(out.take(), ['1#1 to 1', '1#2 to 1', '1#3 to 1']);
    machine.later(2030, 1, { delayMs: 5 }, out);
    assert.deepEqual(out.take(), ['bury 1#3: its handler failed']);
    assert.equal(machine.done(1, out), true);
    assert.deepEqual([machine.position, machine.deadLettered, machine.redelivered], [2, 1, 2]);
  });

  it('reassigns the events of a departed member immediately', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 2);
    machine.offer(1, 'a');
    machine.offer(2, 'b');
    machine.deliver(0, out);
    out.take();
    machine.addCredit(2, 5);
    machine.leave(0, 1, out);
    machine.deliver(0, out);
    assert.deepEqual(out.take(), ['1#2 to 2', '2#2 to 2']);
    // The first member finished its work after all.
    assert.equal(machine.done(1, out), true);
    assert.equal(machine.done(1, out), false);
    assert.equal(machine.position, 2);
  });

  it('resumes from its stored state', () => {
    const out = new Effects();
    const machine = new ConsumerMachine(rules, 1);
    machine.addCredit(1, 10);
    for (const sequence of [1, 2, 3]) machine.offer(sequence, `${sequence}`);
    machine.skipTo(9);
    machine.deliver(0, out);
    machine.done(2, out);
    const state = machine.state();
    assert.deepEqual(state, { position: 9, open: [1, 3].map((sequence) => ({ sequence, attempt: 1 })) });
    const again = new ConsumerMachine(rules, state.position);
    for (const { sequence, attempt } of state.open) again.offer(sequence, `${sequence}`, attempt);
    assert.deepEqual([again.position, again.readPosition, again.open], [1, 9, 2]);
  });

  it('finishes each event once and keeps the order of keys, whatever happens', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(9), fc.nat(30), fc.nat(3)), { maxLength: 300 }), (steps) => {
        const finished = new Set<number>();
        const lastOfKey = new Map<string, number>();
        const flying = new Map<number, string>();
        const buried: number[] = [];
        const keyOf = (sequence: number): string => `key ${sequence % 5}`;
        const machine = new ConsumerMachine(rules, 1);
        const out: ConsumerEffects = {
          deliver: (_member, sequence, attempt) => {
            const key = keyOf(sequence);
            assert.ok(attempt <= rules.attemptsMax);
            assert.ok(!finished.has(sequence), 'a finished event came again');
            assert.ok(![...flying.values()].includes(key), 'two events of one key at a time');
            assert.ok((lastOfKey.get(key) ?? 0) <= sequence, 'an event came before an earlier one of its key');
            lastOfKey.set(key, sequence);
            flying.set(sequence, key);
          },
          deadLetter: (sequence) => void buried.push(sequence),
          forget: (sequence) => {
            assert.ok(!finished.has(sequence), 'finished twice');
            finished.add(sequence);
            flying.delete(sequence);
          },
        };
        let now = 0;
        let next = 1;
        const pick = (seed: number): number => Math.max(1, next - 1 - seed);
        const release = (sequence: number): void => void flying.delete(sequence);
        const act: readonly ((seed: number, member: number) => void)[] = [
          (_seed, member) => machine.addCredit(member, 3),
          (seed) => machine.done(pick(seed), out),
          (seed) => machine.done(pick(seed % 6), out),
          (seed) => {
            release(pick(seed));
            machine.later(now, pick(seed), seed % 2 === 0 ? {} : { delayMs: 7 }, out);
          },
          (seed) => {
            const sequence = pick(seed);
            release(sequence);
            machine.never(sequence, 'given up', out);
          },
          (seed) => machine.stillWorking(now, pick(seed)),
          (_seed, member) => {
            flying.clear();
            for (let one = 0; one <= 3; one += 1) if (one !== member) machine.leave(now, one, out);
            machine.leave(now, member, out);
          },
          (seed) => machine.doneUpTo(Math.max(0, next - 20 - seed), out),
          (seed) => {
            now += seed * 100;
            flying.clear();
            machine.tick(now + rules.ackWaitMs, out);
            now += rules.ackWaitMs;
          },
        ];
        for (const [kind, seed, member] of steps) {
          const wanted = kind < 5 ? machine.offerCapacity : 0;
          for (let count = 0; count < wanted; count += 1) machine.offer(next, keyOf(next++));
          act[kind % act.length]?.(seed, member);
          machine.deliver(now, out);
        }
        // Everybody acknowledges from now on: nothing may be left.
        const finish: ConsumerEffects = {
          deliver: (_member, sequence) => void due.push(sequence),
          deadLetter: (sequence) => void due.push(sequence),
          forget: out.forget.bind(out),
        };
        const due: number[] = buried;
        for (let round = 0; machine.open > 0; round += 1) {
          assert.ok(round < 1000, 'events are stuck');
          machine.addCredit(1, 100);
          now += rules.ackWaitMs;
          machine.tick(now, finish);
          machine.deliver(now, finish);
          for (let sequence = 1; sequence < next; sequence += 1) {
            if (due.includes(sequence)) machine.done(sequence, finish);
          }
        }
        assert.equal(machine.position, machine.readPosition);
      }),
      { numRuns: 300 },
    );
  });
});
