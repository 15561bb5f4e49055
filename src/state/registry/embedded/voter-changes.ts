import { ClusterError } from '../../../base/errors.ts';
import { type Voter, votersMax } from '../machine/raft/raft-entry.ts';
import type { RaftMachine } from '../machine/raft/raft-machine.ts';
import type { Query } from '../machine/requests.ts';
import { fetchStatus } from './fetch-status.ts';
import type { Caller } from './caller.ts';
import type { VoterDeps } from './voter-deps.ts';

/** A voter that has not responded for this long counts as down. */
const silentMs = 1000;
/**
 * How long a removal waits for silent voters before it is refused. They may only be slow, or this leader may be too new
 * to have had responses from them. The `scalebus registry voters remove` command waits 10 s, so the refusal reaches it
 * in time.
 */
const removalWaitMs = 5000;
/** Timeout of one change to the voter list. */
export const changeMsMax = 60_000;

/**
 * A new voter counts as caught up if it is at most this many entries behind. Under constant writes it would never be
 * fully caught up at the moment of a check.
 */
const lagMax = 1000;
const replacedMessage = 'a voter had lost its data and has joined as a new voter';

/** A change that is attempted at each tick. It returns true once it is committed, and throws if it is refused. */
type Step = () => boolean;

interface Removal {
  /** Selects the voter while two voters share the address. */
  readonly id?: string;
  /** Until this time, too many silent voters delay the removal instead of failing it. */
  readonly waitsUntil?: number;
}

/**
 * Changes the list of voters, the nodes that keep the embedded registry by Raft. It exists only on the leader. It
 * serves `scalebus registry voters add` and `remove`, and by itself replaces a voter that has lost its data.
 *
 * A voter's id is stored with its data, so a node that restarts with an empty disk has the same address and a new id.
 * Raft changes only one voter at a time, so each change is a `Step` that is retried at every tick until it is
 * committed.
 */
export class VoterChanges {
  /** Addresses of new voters, by id. They receive the log before they are in the voter list. */
  readonly newcomers: Map<string, string> = new Map();
  readonly #deps: VoterDeps;
  readonly #machine: RaftMachine;
  /** The id of this registry. A node that has joined no registry reports an empty one. */
  readonly #group: string;
  /**
   * Pending changes. They are discarded when leadership ends, and the client repeats its request at the next leader.
   */
  readonly #steps = new Set<() => void>();
  /** When the last status query to each address finished, or `Infinity` while one is being handled. */
  readonly #queriedAt = new Map<string, number>();
  /**
   * A voter that the previous leader removed from a full list, perhaps only to make room for the same node's new id.
   * Its address is queried until it responds, or until `untilMs`.
   */
  #interruptedReplacement: { readonly voter: Voter; readonly untilMs: number } | undefined;

  constructor(deps: VoterDeps, machine: RaftMachine, group: string) {
    this.#deps = deps;
    this.#machine = machine;
    this.#group = group;
    const voter = findLastRemovedVoter(machine);
    this.#interruptedReplacement = voter && { voter, untilMs: deps.clock.now() + changeMsMax };
  }

  request(caller: Caller, { type, id, subject: address }: Query): void {
    const waitsUntil = this.#deps.clock.now() + removalWaitMs;
    const changing =
      type === 'add' ? this.#add(address) : this.#runUntilDone(() => this.#remove(address, { waitsUntil }));
    changing.then(
      () => caller.result(id, 1),
      (error: unknown) => caller.fail(id, ClusterError.from(error, 'internal')),
    );
  }

  tick(): void {
    for (const step of this.#steps) step();
    for (const voter of this.#machine.log.voters) {
      if (this.#isQueryDue(voter) && !this.#isAlive(voter)) void this.#replace(voter);
    }
    const interrupted = this.#interruptedReplacement;
    if (
      interrupted !== undefined &&
      this.#deps.clock.now() < interrupted.untilMs &&
      this.#isQueryDue(interrupted.voter)
    ) {
      void this.#finishReplacing(interrupted.voter);
    }
  }

  #isQueryDue({ address }: Voter): boolean {
    return this.#deps.clock.now() - (this.#queriedAt.get(address) ?? -Infinity) >= silentMs;
  }

  /**
   * Replaces a silent voter if its node now has a new id. Normally the new id is added first, and then the old one is
   * removed. If this leader fails in between, the next one still sees the silent old id, and finishes the job.
   *
   * A full list has no room for both ids. There the new voter first catches up, then the old id is removed, and then
   * the new one is added. Swapping them in one Raft entry would be unsafe, because the old and the new list could then
   * have disjoint majorities.
   */
  async #replace({ id: oldId, address }: Voter): Promise<void> {
    const { clock, logger } = this.#deps;
    const isListed = (): boolean => this.#machine.log.voters.some((voter) => voter.id === oldId);
    this.#queriedAt.set(address, Infinity);
    try {
      const id = await this.#enlist(address);
      if (id === oldId) return;
      // Wait until the old id is gone, the new one is added, or the new one has caught up but the list is full.
      await this.#runUntilDone(() => !isListed() || this.#admit({ id, address }) || this.#isCaughtUpButListFull(id));
      const needsSpace = isListed() && this.#isCaughtUpButListFull(id);
      await this.#runUntilDone(() => this.#remove(address, { id: oldId }));
      if (needsSpace) await this.#admitAfterRemoval({ id, address });
      logger.warn(replacedMessage, { address });
    } catch (error) {
      logger.debug('a voter does not answer', { address, error });
    } finally {
      this.#queriedAt.set(address, clock.now());
    }
  }

  /**
   * Completes a replacement in a full list that the previous leader began: it has removed the old id, but not added the
   * new one. The removal could also be an operator's, and must then stand. The two cases differ in the node's status:
   * only during a replacement does it belong to this registry under a new id.
   */
  async #finishReplacing({ id: oldId, address }: Voter): Promise<void> {
    const { clock, logger } = this.#deps;
    this.#queriedAt.set(address, Infinity);
    try {
      const status = await fetchStatus(this.#deps, address);
      if (status instanceof ClusterError) throw status;
      this.#interruptedReplacement = undefined;
      if (status.group !== this.#group || status.voter === oldId) return;
      await this.#admitAfterRemoval({ id: status.voter, address });
      logger.warn(replacedMessage, { address });
    } catch (error) {
      logger.debug('a removed voter does not answer', { address, error });
    } finally {
      this.#queriedAt.set(address, clock.now());
    }
  }

  /**
   * Adds a voter whose old id was already removed. A failure is logged for the operator, because the address is no
   * longer in the list and nothing will retry.
   */
  async #admitAfterRemoval(voter: Voter): Promise<void> {
    try {
      await this.#runUntilDone(() => !this.#hasAddressTwice() && this.#admit(voter));
    } catch (error) {
      const { address } = voter;
      const message = `a voter had lost its data and has not joined again: run scalebus registry voters add ${address}`;
      this.#deps.logger.warn(message, { address, error });
      throw error;
    }
  }

  /** Whether a replacement is in progress. It occupies two places in the list until the old id is removed. */
  #hasAddressTwice(): boolean {
    const { voters } = this.#machine.log;
    return new Set(voters.map(({ address }) => address)).size < voters.length;
  }

  /** Whether a new voter has caught up but cannot be added, because the list is full. */
  #isCaughtUpButListFull(id: string): boolean {
    const { log, progress } = this.#machine;
    if (log.voters.length < votersMax || log.voters.some((voter) => voter.id === id)) return false;
    // The last entry that the voter has must include the latest change of the voter list, and be close to the commit
    // index.
    return (progress?.get(id)?.match ?? 0) >= Math.max(log.votersIndex, this.#machine.commit - lagMax);
  }

  async #add(address: string): Promise<void> {
    if (this.#deps.storage === undefined) {
      throw refusal('the only voter has no data directory: start it with --data first');
    }
    const id = await this.#enlist(address);
    await this.#runUntilDone(() => this.#admit({ id, address }));
  }

  /** Makes the node at `address` prepare to become a voter, and returns its voter id. */
  async #enlist(address: string): Promise<string> {
    const status = await fetchStatus(this.#deps, address, 'enlist');
    if (status instanceof ClusterError) throw status;
    if (status.group === '' || status.group === this.#group) return status.voter;
    throw refusal(`the node at ${address} is a voter of another registry: give it an empty data directory`);
  }

  /** The `Step` that adds a voter to the list. */
  #admit(voter: Voter): boolean {
    const machine = this.#machine;
    const listed = machine.log.voters.find(({ id }) => id === voter.id);
    // The voter is listed. The step is done once the entry that changed the list (`votersIndex`) is committed.
    if (listed?.address === voter.address) return machine.log.votersIndex <= machine.commit;
    if (listed !== undefined) throw refusal(`the node at ${voter.address} is already the voter ${listed.address}`);
    this.newcomers.set(voter.id, voter.address);
    if (machine.addVoter(voter, this.#deps.clock.now()) === 'full') {
      throw refusal(`there are ${votersMax} voters already`);
    }
    return false;
  }

  /** The `Step` that removes a voter. It is refused if the remaining voters that respond would not be a majority. */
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
      const advice =
        'First start or remove the voters that are down. If they run, check their CPU load and their disks';
      throw refusal(`without ${address} there would be no majority, because ${cause}. ${advice}`);
    }
    // A leader hands over and lets its successor remove it, so that no election timeout interrupts the clients.
    if (voter.id === machine.self) machine.transfer(this.#deps.clock.now());
    else machine.removeVoter(voter.id, this.#deps.clock.now());
    return false;
  }

  #isAlive({ id }: Voter): boolean {
    // The leader has no progress entry for itself. A peer is alive if it has entries (`match`) and has responded
    // recently (`heardAt`).
    const peer = this.#machine.progress?.get(id);
    return peer === undefined || (peer.match > 0 && this.#deps.clock.now() - peer.heardAt < silentMs);
  }

  #runUntilDone(step: Step): Promise<void> {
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

/** Returns the voter that the last change removed from a full list, unless another voter has its address. */
function findLastRemovedVoter({ log }: RaftMachine): Voter | undefined {
  const before = log.votersIndex > log.start ? log.votersAt(log.votersIndex - 1) : [];
  if (before.length < votersMax) return undefined;
  return before.find(({ address }) => !log.voters.some((voter) => voter.address === address));
}

function refusal(message: string): ClusterError {
  return new ClusterError('rejected', message);
}
