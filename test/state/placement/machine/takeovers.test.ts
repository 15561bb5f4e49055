import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { noHistory } from '../../../../src/state/placement/machine/history.ts';
import { OwnerDirectory } from '../../../../src/state/placement/machine/owner-directory.ts';
import { PlacementMachine } from '../../../../src/state/placement/machine/placement-machine.ts';
import { Ranking } from '../../../../src/state/placement/machine/ranking.ts';
import { SlotContents } from '../../../../src/state/placement/machine/slot-contents.ts';
import type { LedgerEntry, StrictLedger } from '../../../../src/state/placement/machine/strict-ledger.ts';
import { Takeovers } from '../../../../src/state/placement/machine/takeovers.ts';

const now = toMonotonicMs(10_000);
const ignore = (): void => undefined;
const oldTerm = { counter: 5, node: 'c', epoch: 1 };
const oldHistory = noHistory.with(oldTerm, 3);
/** The starved node c has owned the slot, with a as its only other listed replica. */
const claim: LedgerEntry = {
  term: oldTerm,
  session: 'session of c',
  holders: ['c', 'a'],
  epochs: [1, 1],
  listedIn: oldTerm.counter,
  isLeased: true,
  revision: 1,
};

/** Node a, which takes that slot over in the given epoch. */
class Candidate {
  readonly directory = new OwnerDirectory(1);
  hasClaimed = false;
  readonly #takeovers: Takeovers;
  readonly #slot;

  constructor(epoch: number) {
    const machine = new PlacementMachine({ name: 'a', epoch }, { sendNode: ignore, sendSlot: ignore }, now, 1000);
    const ledger: StrictLedger = {
      session: 'session of a',
      mayHaveNonStrictRecords: false,
      claimOf: () => claim,
      knows: () => true,
      isLost: () => false,
      isAlive: () => true,
      write: () => void (this.hasClaimed = true),
    };
    const settings = { slots: 1, copies: 2, lease: false, confirmAlone: false, merge: () => undefined } as const;
    const effects = {
      loaded: ignore,
      released: ignore,
      drain: ignore,
      resume: ignore,
      changed: ignore,
      replaced: ignore,
      whenStored: ignore,
      paused: ignore,
      count: ignore,
    };
    const { context } = machine.createRole('test', { settings, effects, directory: this.directory, ledger }, now);
    machine.setPresent(new Map(Object.entries({ b: 1, c: 1 })), now);
    machine.view.isReady = true;
    context.ranking = new Ranking(['a', 'b', 'c'].map((name) => ({ name, host: name, isSettled: true })));
    context.starvedNodes = ['c'];
    this.#slot = must(context.slots[0], 'a slot');
    this.#slot.contents = new SlotContents(new Map(), oldHistory, 0);
    this.#takeovers = new Takeovers(context, ignore);
  }

  /** Begins a takeover, and receives the promise of b, which has no records. */
  begin(): void {
    this.#takeovers.begin(this.#slot);
    this.receivePromise('b');
  }

  receivePromise(from: 'b' | 'c'): void {
    const { term } = must(this.#slot.takeover, 'a takeover');
    this.#takeovers.onPromise(this.#slot, from, term, from === 'c' ? oldHistory : noHistory);
  }

  /** Receives rows in which c lists these terms of the slot, one after the other; 0 for none. */
  receiveRows(...counters: readonly number[]): void {
    for (const counter of counters) this.directory.set('c', 0, [counter]);
  }
}

describe('the takeover of a strict slot from a starved owner', () => {
  it('needs no promise of an owner that has released the slot', () => {
    const a = new Candidate(1);
    a.receiveRows(5, 0);
    a.begin();
    assert.equal(a.hasClaimed, true);
  });

  for (const [situation, epoch, rows] of [
    ['the owner has not released the slot', 1, [5]],
    ['the owner was never seen to list the slot', 1, [0]],
    ['the owner has only released an earlier term', 1, [4, 0]],
    ['the only other replica has restarted', 2, [5, 0]],
  ] as const) {
    it(`waits for its promise if ${situation}`, () => {
      const a = new Candidate(epoch);
      a.receiveRows(...rows);
      a.begin();
      assert.equal(a.hasClaimed, false);
      a.receivePromise('c');
      assert.equal(a.hasClaimed, true);
    });
  }
});
