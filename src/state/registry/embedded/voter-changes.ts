import { ClusterError } from '../../../base/errors.js';
import { type Voter, votersMax } from '../machine/raft/raft-entry.js';
import type { RaftMachine } from '../machine/raft/raft-machine.js';
import type { Query } from '../machine/requests.js';
import { askStatus } from './ask-status.js';
import type { Caller } from './caller.js';
import type { VoterDeps } from './voter-deps.js';

/** A voter that has not answered for this long counts as down. */
const silentMs = 1000;
/** A removal waits this long for silent voters: they may be slow, and a new leader has heard of few. The command waits 10 s. */
const patienceMs = 5000;
/** Time for one change of the list of voters. */
export const changeMsMax = 60_000;

/** A new voter has caught up if it lacks at most this many entries. Under load it never has all of them at a tick. */
const lagMax = 1000;
const replacedText = 'a voter had lost its data and has joined as a new voter';

/** A change that is tried at each tick. It returns true when it is committed, and throws if it is refused. */
type Step = () => boolean;

interface Removal {
  /** Needed while two voters have the address. */
  readonly id?: string;
  /** Until then, too many silent voters are no reason to refuse. */
  readonly waitsUntil?: number;
}

/** What a leader does about the list of voters: it adds and removes them on request, and replaces a voter that has lost its disk. */
export class VoterChanges {
  /** The addresses of voters that get the log before they vote, by id. */
  readonly newcomers: Map<string, string> = new Map();
  readonly #deps: VoterDeps;
  readonly #machine: RaftMachine;
  readonly #group: string;
  /** They are dropped with the leadership: the client repeats its request at the next leader. */
  readonly #steps = new Set<() => void>();
  readonly #askedAt = new Map<string, number>();
  /** The last leader may have removed this voter only to make space for its new id. It is asked until it answers, or until `untilMs`. */
  #dropped: { readonly voter: Voter; readonly untilMs: number } | undefined;

  constructor(deps: VoterDeps, machine: RaftMachine, group: string) {
    this.#deps = deps;
    this.#machine = machine;
    this.#group = group;
    const voter = findDropped(machine);
    this.#dropped = voter && { voter, untilMs: deps.clock.now() + changeMsMax };
  }

  request(caller: Caller, { type, id, subject: address }: Query): void {
    const waitsUntil = this.#deps.clock.now() + patienceMs;
    const changing = type === 'add' ? this.#add(address) : this.#repeat(() => this.#remove(address, { waitsUntil }));
    changing.then(
      () => caller.result(id, 1),
      (error: unknown) => caller.fail(id, ClusterError.from(error, 'internal')),
    );
  }

  tick(): void {
    for (const step of this.#steps) step();
    for (const voter of this.#machine.log.voters) {
      if (this.#isDue(voter) && !this.#isAlive(voter)) void this.#replace(voter);
    }
    const dropped = this.#dropped;
    if (dropped !== undefined && this.#deps.clock.now() < dropped.untilMs && this.#isDue(dropped.voter)) {
      void this.#finishReplacing(dropped.voter);
    }
  }

  #isDue({ address }: Voter): boolean {
    return this.#deps.clock.now() - (this.#askedAt.get(address) ?? -Infinity) >= silentMs;
  }

  /**
   * The new voter is added before the old one is removed, so the next leader can finish what this one has begun. A full list has no space for
   * both. There the new one gets the log, the old one is removed, and the new one is added. One entry for both changes would allow two majorities.
   */
  async #replace({ id: oldId, address }: Voter): Promise<void> {
    const { clock, logger } = this.#deps;
    const isListed = (): boolean => this.#machine.log.voters.some((voter) => voter.id === oldId);
    this.#askedAt.set(address, Infinity);
    try {
      const id = await this.#enlist(address);
      if (id === oldId) return;
      await this.#repeat(() => !isListed() || this.#admit({ id, address }) || this.#waitsForSpace(id));
      const needsSpace = isListed() && this.#waitsForSpace(id);
      await this.#repeat(() => this.#remove(address, { id: oldId }));
      if (needsSpace) await this.#admitDropped({ id, address });
      logger.warn(replacedText, { address });
    } catch (error) {
      logger.debug('a voter does not answer', { address, error });
    } finally {
      this.#askedAt.set(address, clock.now());
    }
  }

  /** A node has the log of this registry under a new id only if a leader was admitting it. A voter that an operator has removed does not. */
  async #finishReplacing({ id: oldId, address }: Voter): Promise<void> {
    const { clock, logger } = this.#deps;
    this.#askedAt.set(address, Infinity);
    try {
      const status = await askStatus(this.#deps, address);
      if (status instanceof ClusterError) throw status;
      this.#dropped = undefined;
      if (status.group !== this.#group || status.voter === oldId) return;
      await this.#admitDropped({ id: status.voter, address });
      logger.warn(replacedText, { address });
    } catch (error) {
      logger.debug('a removed voter does not answer', { address, error });
    } finally {
      this.#askedAt.set(address, clock.now());
    }
  }

  /** The list no longer has the address, so nobody retries after a failure. */
  async #admitDropped(voter: Voter): Promise<void> {
    try {
      await this.#repeat(() => !this.#hasAddressTwice() && this.#admit(voter));
    } catch (error) {
      const { address } = voter;
      const text = `a voter had lost its data and has not joined again: run scalebus registry voters add ${address}`;
      this.#deps.logger.warn(text, { address, error });
      throw error;
    }
  }

  /** Another voter is being replaced, and takes two places until its old id is removed. */
  #hasAddressTwice(): boolean {
    const { voters } = this.#machine.log;
    return new Set(voters.map(({ address }) => address)).size < voters.length;
  }

  /** A new voter has the log, but the list is full. */
  #waitsForSpace(id: string): boolean {
    const { log, progress } = this.#machine;
    if (log.voters.length < votersMax || log.voters.some((voter) => voter.id === id)) return false;
    return (progress?.get(id)?.match ?? 0) >= Math.max(log.votersIndex, this.#machine.commit - lagMax);
  }

  async #add(address: string): Promise<void> {
    if (this.#deps.storage === undefined) {
      throw refusal('the only voter has no data directory: start it with --data first');
    }
    const id = await this.#enlist(address);
    await this.#repeat(() => this.#admit({ id, address }));
  }

  async #enlist(address: string): Promise<string> {
    const status = await askStatus(this.#deps, address, 'enlist');
    if (status instanceof ClusterError) throw status;
    if (status.group === '' || status.group === this.#group) return status.voter;
    throw refusal(`the node at ${address} is a voter of another registry: give it an empty data directory`);
  }

  #admit(voter: Voter): boolean {
    const machine = this.#machine;
    const known = machine.log.voters.find(({ id }) => id === voter.id);
    if (known?.address === voter.address) return machine.log.votersIndex <= machine.commit;
    if (known !== undefined) throw refusal(`the node at ${voter.address} is already the voter ${known.address}`);
    this.newcomers.set(voter.id, voter.address);
    if (machine.addVoter(voter, this.#deps.clock.now()) === 'full') {
      throw refusal(`there are ${votersMax} voters already`);
    }
    return false;
  }

  #remove(address: string, { id, waitsUntil = -Infinity }: Removal): boolean {
    const machine = this.#machine;
    const { voters, votersIndex } = machine.log;
    const voter = voters.find((one) => one.address === address && one.id === (id ?? one.id));
    if (voter === undefined) return votersIndex <= machine.commit;
    if (voters.length === 1) throw refusal(`${address} is the last voter: add another one first`);
    const silent = voters.filter((one) => one !== voter && !this.#isAlive(one)).map((one) => one.address);
    if (silent.length >= (voters.length - 1) / 2) {
      if (this.#deps.clock.now() < waitsUntil) return false;
      const cause = `the leader gets no answer from ${silent.join(', ')}`;
      const todo = 'First start or remove the voters that are down. If they run, check their CPU load and their disks';
      throw refusal(`without ${address} there would be no majority, because ${cause}. ${todo}`);
    }
    // The next leader removes this one, so no election interrupts the clients.
    if (voter.id === machine.self) machine.transfer(this.#deps.clock.now());
    else machine.removeVoter(voter.id, this.#deps.clock.now());
    return false;
  }

  #isAlive({ id }: Voter): boolean {
    const peer = this.#machine.progress?.get(id);
    return peer === undefined || (peer.match > 0 && this.#deps.clock.now() - peer.heardAt < silentMs);
  }

  #repeat(step: Step): Promise<void> {
    const { clock } = this.#deps;
    const deadline = clock.now() + changeMsMax;
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          if (clock.now() > deadline) {
            throw new ClusterError('deadline-exceeded', 'the change of the voters takes too long');
          }
          if (!step()) return;
          resolve();
        } catch (error) {
          reject(ClusterError.from(error, 'internal'));
        }
        this.#steps.delete(run);
      };
      this.#steps.add(run);
    });
  }
}

/** The voter that the last change has removed from a full list, if no other voter has its address. */
function findDropped({ log }: RaftMachine): Voter | undefined {
  const before = log.votersIndex > log.start ? log.votersAt(log.votersIndex - 1) : [];
  if (before.length < votersMax) return undefined;
  return before.find(({ address }) => !log.voters.some((voter) => voter.address === address));
}

function refusal(message: string): ClusterError {
  return new ClusterError('rejected', message);
}
