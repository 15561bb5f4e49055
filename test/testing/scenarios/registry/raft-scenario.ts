import type { Random } from '../../../../src/base/random.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { type LabVoter, RaftLab } from './raft-lab.ts';

/** Raft voters under a mix of crashes, pauses, cut connections, lost messages and membership changes. */
export const raftScenario: SimScenario = {
  name: 'raft',
  summary:
    'voters over crashes, pauses, one-way cuts, lost and late messages, changes of the voters: one history, and a leader at the end',
  run: (seed) => Promise.resolve(runRaftSeed(seed)),
};

const steps = 200;
/** Range of the random number that selects a step's action. A higher value means more steps without a fault. */
const actionRange = 60;
/** Time allowed for the group to settle: ten election timeouts. */
const recoveryMs = 10_000;

export function runRaftSeed(seed: number): SimOutcome {
  const counts: Record<string, number> = {};
  const lab = new RaftLab(seed, [1, 3, 3, 5][seed % 4] ?? 3, { messageBytes: 2000 });
  const random = lab.simulator.random.fork('run');
  const actions = new RandomActions(lab, random, counts);
  Object.assign(lab.conditions, {
    losePercent: random.below(3) === 0 ? random.below(20) : 0,
    repeatPercent: random.below(3) === 0 ? 10 : 0,
    delayMaxMs: 1 + random.below(60),
    diskMaxMs: 1 + random.below(30),
  });
  // The group does not exist until its first entry is stored.
  if (!lab.until(() => isSettled(lab), recoveryMs)) lab.faults.push('the first leader did not come');
  for (let step = 0; step < steps; step += 1) {
    actions.next();
    lab.run(random.below(300));
  }
  heal(lab);
  const isBack = lab.until(() => isSettled(lab), recoveryMs);
  if (!isBack) lab.faults.push(`no settled leader ${recoveryMs} ms after everything was healed`);
  counts['entries'] = lab.committed.size;
  counts['terms'] = lab.leaders.size;
  return toOutcome(lab.simulator, lab.faults, counts);
}

function heal(lab: RaftLab): void {
  lab.cuts.clear();
  lab.conditions.losePercent = 0;
  for (const voter of lab.voters) {
    if (voter.isPaused) lab.resume(voter);
    if (voter.machine === undefined) lab.start(voter);
  }
}

/** True if there is a ready leader, and every voter follows it and has committed its whole log. */
function isSettled(lab: RaftLab): boolean {
  const { leader } = lab;
  if (leader?.machine?.isReady !== true) return false;
  const { commit, log } = leader.machine;
  const currentVoters = lab.voters.filter(({ id }) => log.voters.some((voter) => voter.id === id));
  return (
    commit === log.last &&
    currentVoters.every(({ machine }) => machine?.commit === commit && machine.leader === leader.id)
  );
}

/** Chooses and runs the random action of each step. */
class RandomActions {
  readonly #lab: RaftLab;
  readonly #random: Random;
  readonly #counts: Record<string, number>;
  #proposals = 0;
  #newcomers = 0;

  constructor(lab: RaftLab, random: Random, counts: Record<string, number>) {
    this.#lab = lab;
    this.#random = random;
    this.#counts = counts;
  }

  next(): void {
    const kind = this.#random.below(actionRange);
    const voter = this.#lab.voters[this.#random.below(this.#lab.voters.length)];
    if (voter === undefined) return;
    for (let count = this.#random.below(4); count > 0; count -= 1) this.#lab.propose(`text ${(this.#proposals += 1)}`);
    if (kind < 4) this.#restart(voter);
    else if (kind < 6) this.#pause(voter);
    else if (kind < 9) this.#cut(voter);
    else if (kind < 12) this.#count('heals', () => this.#lab.cuts.clear());
    else if (kind < 16) this.#count('snapshots', () => this.#lab.compact(voter, this.#random.below(5)));
    else if (kind < 18) this.#transfer();
    else if (kind < 22) this.#changeVoters();
  }

  /** Crashes or restarts a voter. If one is down, restarting it is more likely than crashing another. */
  #restart(voter: LabVoter): void {
    const down = this.#lab.voters.find(({ machine }) => machine === undefined);
    if (down !== undefined && this.#random.below(3) > 0) this.#lab.start(down);
    else if (voter.machine === undefined) this.#lab.start(voter);
    else this.#count('crashes', () => this.#lab.crash(voter));
  }

  #pause(voter: LabVoter): void {
    const paused = this.#lab.voters.find(({ isPaused }) => isPaused);
    if (paused !== undefined && this.#random.below(3) > 0) this.#lab.resume(paused);
    else if (voter.isPaused) this.#lab.resume(voter);
    else this.#count('pauses', () => this.#lab.pause(voter));
  }

  #cut(voter: LabVoter): void {
    const others = this.#lab.voters.filter((other) => other !== voter && this.#random.below(3) > 0);
    this.#count('cuts', () => this.#lab.cut([voter], others, this.#random.below(2) === 0));
  }

  #transfer(): void {
    const { leader, simulator } = this.#lab;
    if (this.#lab.callMachine(leader, (machine) => machine.transfer(simulator.now())) === true) {
      this.#count('transfers');
    }
  }

  #changeVoters(): void {
    const { leader, simulator } = this.#lab;
    const voters = leader?.machine?.log.voters ?? [];
    const isRemoval = voters.length > 3 || (voters.length > 1 && this.#random.below(2) === 0);
    const removed = voters[this.#random.below(voters.length)];
    if (isRemoval && removed !== undefined) {
      const refusal = this.#lab.callMachine(leader, (machine) => machine.removeVoter(removed.id, simulator.now()));
      if (refusal === undefined) this.#count('removals');
      return;
    }
    const id = `n${(this.#newcomers += 1)}`;
    const refusal = this.#lab.callMachine(leader, (machine) => machine.addVoter({ id, address: id }, simulator.now()));
    if (leader === undefined || refusal !== undefined) return;
    this.#lab.start(this.#lab.add(id));
    this.#count('additions');
  }

  #count(what: string, run?: () => void): void {
    addCount(this.#counts, what);
    run?.();
  }
}
