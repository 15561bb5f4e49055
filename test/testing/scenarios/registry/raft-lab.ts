import { textToBytes } from '../../../../src/base/text.ts';
import { after, type CancelTimer } from '../../../../src/base/clock.ts';
import type { Random } from '../../../../src/base/random.ts';
import {
  defaultRaftRules,
  type RaftEffects,
  type RaftRules,
  type RaftSnapshot,
  type StoredVote,
} from '../../../../src/state/registry/machine/raft/raft-effects.ts';
import { type RaftEntry, type Voter, votersToBytes } from '../../../../src/state/registry/machine/raft/raft-entry.ts';
import { RaftMachine } from '../../../../src/state/registry/machine/raft/raft-machine.ts';
import type { RaftMessage } from '../../../../src/state/registry/machine/raft/raft-message.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { entryToString, RaftChecker } from './raft-checker.ts';

/**
 * The simulated disk of a voter. A crash preserves its contents, and completes a random prefix of the pending writes.
 */
interface LabDisk {
  vote: StoredVote;
  snapshot: RaftSnapshot | undefined;
  /** The entries after the snapshot. */
  entries: RaftEntry[];
  /** Pending writes, in order. `store` applies a write to the disk, and `done` notifies the machine. */
  waiting: { readonly store: () => void; readonly done: () => void }[];
  isBusy: boolean;
}

/** One voter of the lab. It is down while `machine` is undefined. */
export interface LabVoter extends Voter {
  readonly disk: LabDisk;
  machine: RaftMachine | undefined;
  cancelTimer: CancelTimer | undefined;
  /** Incremented at each crash, so that callbacks for an earlier process are dropped. */
  generation: number;
  /** A paused process receives and sends nothing. */
  isPaused: boolean;
  /** Callbacks that became due during a pause, and run when the voter resumes. */
  deferred: (() => void)[];
  readonly applied: Map<number, string>;
}

/** Faults of the network and the disks. The percentages are of all messages. */
export interface LabConditions {
  losePercent: number;
  repeatPercent: number;
  delayMaxMs: number;
  diskMaxMs: number;
}

/**
 * A test harness for `RaftMachine` alone, the I/O-free Raft implementation on which the registry is built. The Raft
 * scenario and tests use it to crash, pause and disconnect voters, which are the members of the Raft group.
 *
 * The lab replaces the production code that does the I/O (the driver). It gives each machine a disk that completes
 * writes in order after random delays, a timer, and a network that loses, duplicates and delays messages according to
 * `conditions`. Call a machine only through `callMachine`, which then flushes it and resets its timer.
 *
 * A voter is running, paused (its callbacks are queued until it resumes) or down (only its disk remains). A
 * `RaftChecker` sees each leader, granted vote and applied entry, and adds violations to `faults`.
 */
export class RaftLab {
  readonly simulator: Simulator;
  readonly voters: LabVoter[] = [];
  readonly #checker = new RaftChecker();
  readonly faults: string[] = this.#checker.faults;
  readonly conditions: LabConditions = { losePercent: 0, repeatPercent: 0, delayMaxMs: 5, diskMaxMs: 3 };
  /** Connections that are cut, as `from>to`. */
  readonly cuts: Set<string> = new Set();
  readonly committed: ReadonlyMap<number, string> = this.#checker.committed;
  readonly leaders: ReadonlyMap<number, string> = this.#checker.leaders;
  /** Ids of the reads that a majority has confirmed. */
  readonly confirmedReads: Set<number> = new Set();
  /** Called for each message. Return false to drop it. */
  filter: (from: string, to: string, message: RaftMessage) => boolean = () => true;
  readonly #random: Random;
  readonly #rules: RaftRules;

  constructor(seed: number, count: number, rules: Partial<RaftRules> = {}) {
    this.simulator = new Simulator({ seed });
    this.#random = this.simulator.random.fork('lab');
    this.#rules = { ...defaultRaftRules, ...rules };
    for (let index = 0; index < count; index += 1) this.add(`v${index}`);
    for (const voter of this.voters) this.start(voter);
    const first = this.voters[0];
    const voters = this.voters.map(({ id, address }) => ({ id, address }));
    this.callMachine(first, (machine) => machine.bootstrap(votersToBytes(voters), this.simulator.now()));
  }

  /** Adds a voter with an empty disk, without starting it. */
  add(id: string): LabVoter {
    const disk: LabDisk = {
      vote: { term: 0, vote: '' },
      snapshot: undefined,
      entries: [],
      waiting: [],
      isBusy: false,
    };
    const voter: LabVoter = {
      id,
      address: id,
      disk,
      machine: undefined,
      cancelTimer: undefined,
      generation: 0,
      isPaused: false,
      deferred: [],
      applied: new Map(),
    };
    this.voters.push(voter);
    return voter;
  }

  /** The leader of the highest term. */
  get leader(): LabVoter | undefined {
    const leaders = this.voters.filter(({ machine }) => machine?.role === 'leader');
    return leaders.toSorted((left, right) => (right.machine?.term ?? 0) - (left.machine?.term ?? 0))[0];
  }

  start(voter: LabVoter): void {
    const { vote, snapshot, entries } = voter.disk;
    voter.applied.clear();
    voter.machine = new RaftMachine(
      {
        self: voter.id,
        rules: this.#rules,
        random: this.#random.fork(`${voter.id} ${voter.generation}`),
        effects: this.#effects(voter),
      },
      { vote, snapshot, entries: [...entries] },
      this.simulator.now(),
    );
    this.#flushAndSchedule(voter);
  }

  /** Kills the process of a voter. A random prefix of its pending writes reaches the disk. */
  crash(voter: LabVoter): void {
    voter.generation += 1;
    voter.machine = undefined;
    voter.cancelTimer?.();
    voter.isPaused = false;
    voter.deferred = [];
    const { waiting } = voter.disk;
    voter.disk.waiting = [];
    voter.disk.isBusy = false;
    for (const { store } of waiting.slice(0, this.#random.below(waiting.length + 1))) store();
  }

  /** Pauses the process of a voter. Incoming messages are queued until `resume`. */
  pause(voter: LabVoter): void {
    voter.isPaused = true;
  }

  resume(voter: LabVoter): void {
    const { deferred } = voter;
    voter.isPaused = false;
    voter.deferred = [];
    for (const run of deferred) run();
  }

  /**
   * Cuts all connections between two groups. With `isOneWay`, only those in the direction from `from` to `to` are cut.
   */
  cut(from: readonly LabVoter[], to: readonly LabVoter[], isOneWay = false): void {
    for (const left of from) {
      for (const right of to) {
        this.cuts.add(`${left.id}>${right.id}`);
        if (!isOneWay) this.cuts.add(`${right.id}>${left.id}`);
      }
    }
  }

  /** Calls a voter's machine as its driver would. Does nothing while the voter is down. */
  callMachine<T>(voter: LabVoter | undefined, run: (machine: RaftMachine) => T): T | undefined {
    if (voter?.machine === undefined) return undefined;
    const result = run(voter.machine);
    this.#flushAndSchedule(voter);
    return result;
  }

  /** Proposes a string at the leader. Returns the index of its entry, or `undefined` if it was not accepted. */
  propose(text: string, voter: LabVoter | undefined = this.leader): number | undefined {
    const index = this.callMachine(voter, (machine) => machine.propose(textToBytes(text)));
    return typeof index === 'number' ? index : undefined;
  }

  /** Advances simulated time. */
  run(durationMs: number): void {
    this.simulator.run(durationMs);
  }

  /** Advances simulated time until the condition holds. Returns false after `maxMs`. */
  until(condition: () => boolean, maxMs = 20_000): boolean {
    for (let passed = 0; passed < maxMs && !condition(); passed += 10) this.run(10);
    return condition();
  }

  /** Stores a snapshot of what a voter has applied. */
  compact(voter: LabVoter, retainedEntries = 0): void {
    const { machine, disk } = voter;
    if (machine === undefined || machine.commit === machine.log.start) return;
    const { commit: index, log } = machine;
    const snapshot = { index, term: log.termAt(index) ?? 0, voters: log.votersAt(index), data: new Uint8Array(5000) };
    const store = (): void => {
      const start = disk.snapshot?.index ?? 0;
      if (index <= start) return;
      disk.entries = disk.entries.slice(index - start);
      disk.snapshot = snapshot;
    };
    this.#store(voter, store, () => this.callMachine(voter, (one) => one.compact(snapshot, retainedEntries)));
  }

  #effects(voter: LabVoter): RaftEffects {
    const { disk } = voter;
    const written = (): void => {
      this.callMachine(voter, (machine) => machine.written(this.simulator.now()));
    };
    return {
      saveVote: (vote) => {
        const store = (): void => {
          disk.vote = vote;
        };
        this.#store(voter, store, () => this.callMachine(voter, (machine) => machine.voteSaved(this.simulator.now())));
      },
      write: (from, entries) => {
        const store = (): void => {
          disk.entries.length = Math.max(0, from - 1 - (disk.snapshot?.index ?? 0));
          disk.entries.push(...entries);
        };
        this.#store(voter, store, written);
      },
      install: (snapshot) => {
        const store = (): void => {
          disk.snapshot = snapshot;
          disk.entries = [];
        };
        this.#store(voter, store, written);
      },
      send: (to, message) => this.#send(voter, to, message),
      apply: (index, entry) => this.#apply(voter, index, entry),
      readReady: (id) => void this.confirmedReads.add(id),
      changed: () => this.#checkLeader(voter),
    };
  }

  #store(voter: LabVoter, store: () => void, done: () => void): void {
    voter.disk.waiting.push({ store, done });
    if (!voter.disk.isBusy) this.#runDisk(voter);
  }

  #runDisk(voter: LabVoter): void {
    const { disk, generation } = voter;
    disk.isBusy = disk.waiting.length > 0;
    if (!disk.isBusy) return;
    const delayMs = (this.#random.below(100) / 100) * this.conditions.diskMaxMs;
    this.simulator.setTimer(after(this.simulator.now(), delayMs), () => {
      if (voter.generation !== generation) return;
      const work = disk.waiting.shift();
      work?.store();
      this.#runDisk(voter);
      if (work !== undefined) this.#deliver(voter, work.done);
    });
  }

  #send(from: LabVoter, to: string, message: RaftMessage): void {
    if (message.kind === 'vote-answer' && message.isGranted && !message.isPreVote) {
      this.#checker.votes(from.id, { term: message.term, vote: to }, from.disk.vote);
    }
    const target = this.voters.find(({ id }) => id === to);
    if (target === undefined || !this.filter(from.id, to, message)) return;
    const { losePercent, repeatPercent, delayMaxMs } = this.conditions;
    const deliveries = this.#random.below(100) < repeatPercent ? 2 : 1;
    for (let delivery = 0; delivery < deliveries; delivery += 1) {
      if (this.#random.below(100) < losePercent) continue;
      // A duplicate is delayed much longer, so that it arrives out of order.
      const delayMs = (this.#random.below(1000) / 1000) * delayMaxMs * (delivery * 20 + 1);
      this.simulator.setTimer(after(this.simulator.now(), delayMs), () => {
        if (this.cuts.has(`${from.id}>${to}`)) return;
        this.#deliver(target, () =>
          this.callMachine(target, (machine) => machine.receive(from.id, message, this.simulator.now())),
        );
      });
    }
  }

  #deliver(voter: LabVoter, run: () => void): void {
    if (voter.isPaused) voter.deferred.push(run);
    else run();
  }

  #flushAndSchedule(voter: LabVoter): void {
    const { machine } = voter;
    if (machine === undefined) return;
    voter.cancelTimer?.();
    machine.flush(this.simulator.now());
    voter.cancelTimer = this.simulator.setTimer(machine.wakeAt, () => {
      this.#deliver(voter, () => this.callMachine(voter, (one) => one.tick(this.simulator.now())));
    });
  }

  #apply(voter: LabVoter, index: number, entry: RaftEntry): void {
    voter.applied.set(index, entryToString(entry));
    this.#checker.applied(voter.id, voter.machine?.term ?? 0, index, entry);
  }

  #checkLeader({ id, machine }: LabVoter): void {
    if (machine?.role === 'leader') this.#checker.leads(id, machine.term, machine.log);
  }
}
