import { invariant, must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import { firstRetainedOf } from '../../../io/storage/hidden-records.ts';
import { addTerm, followersOfTerm, type Term } from '../machine/term-history.ts';
import { checkLeader } from './check-leader.ts';
import type { Confirmations } from './confirmations.ts';
import type { ConfirmedState } from './confirmed-state.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { ReplicationStart } from './replication-peer.ts';
import { type ReplicationSender, sendableEnd } from './replication-sender.ts';
import type { HeldStream } from './held-stream.ts';
import type { StrictEntry } from './strict-entry.ts';

/**
 * One replication session with a node. Compare by identity: a node that returns is a new `Follower`, and may have lost
 * its disk.
 */
export interface Follower {
  readonly name: string;
  readonly sender: ReplicationSender;
  /**
   * `filling`: it catches up, and receipts do not wait for it. `joining`: it gets the last part, and receipts wait.
   * `complete`: it has every confirmed record. Only `ReplicaSet` changes the stage.
   */
  stage: 'filling' | 'joining' | 'complete';
  /** The response to `open`, once it has arrived. It has the ids by which the registry knows the replica. */
  start: ReplicationStart | undefined;
  isSending: boolean;
}

/** The state of a stream's leader, from the takeover by this node until it steps down. */
export interface Leadership {
  /** The log and the terms on this node's disk. */
  readonly held: HeldStream;
  /** The term of the takeover. The registry knows this leader by its id, also after later terms. */
  readonly firstTerm: Term;
  /** The stream's entry in the registry. Only a strict stream has one. */
  readonly strict: StrictEntry | undefined;
  /** The state that is replicated besides the records, such as the positions of consumers. */
  readonly state: ConfirmedState;
  readonly confirmations: Confirmations;
  /** Called when the followers or the term have changed. */
  readonly onChange: () => void;
}

type ListState =
  | { readonly kind: 'stale' }
  | { readonly kind: 'stored'; readonly listed: readonly Follower[] }
  | { readonly kind: 'changing'; readonly listed: readonly Follower[]; readonly proposed: readonly Follower[] }
  | { readonly kind: 'alone' };

/**
 * How much a change of the followers adds to the term number. In a stream that is not strict, the higher number wins
 * when two leaders meet. A follower that takes over adds 1, so the step of 2 lets the original leader win if it had
 * merely lost contact with that follower. For a strict stream, the registry decides instead.
 */
const termStep = { strict: 0, notStrict: 2 };

/**
 * The list of a stream's in-sync followers on its leader, and the rule for confirming records. A record is _confirmed_,
 * and its writer gets a _receipt_, when all in-sync replicas have it. After a failover, the listed nodes are trusted to
 * have every confirmed record.
 *
 * The list is stored in the newest _term_, a stretch of the log with one leader and the same followers. A _strict_
 * stream, which must never have two leaders, also stores it in the registry.
 *
 * | state      | meaning                                                                      | confirms         | next                |
 * |------------|------------------------------------------------------------------------------|------------------|---------------------|
 * | `stale`    | This leader has stored no list yet, or has lost a follower that it may name. | nothing          | `stored`, `alone`   |
 * | `stored`   | The stored list is `listed`.                                                 | with followers   | `changing`, `stale` |
 * | `changing` | A write to replace a `stored` list has begun or failed: either may be stored. | with both lists  | `stored`, `stale`   |
 * | `alone`    | The term names no follower. A strict stream is never alone.                  | its own disk     | `stale`             |
 *
 * A takeover is safe because of three invariants, which hold whichever followers are chosen:
 * 1. Each replica that the registry may list has every confirmed record. So a follower is listed only when it is
 *    `complete`, and receipts wait for it until a list without it is stored.
 * 2. A receipt of a strict stream needs a list with a follower, which this leader has written. That write fails after a
 *    takeover, and the node that took over refuses this leader's updates. So a deposed leader confirms nothing, without
 *    any lease or clock.
 * 3. A follower that begins another session, as after its restart, is listed again before the next receipt.
 */
export class InSyncList {
  readonly #leader: Leadership;
  readonly #followers: ReadonlyMap<string, Follower>;
  readonly #parts: ReplicationParts;
  #state: ListState = { kind: 'stale' };
  #isDeposed = false;
  #registrySeenAtMs = Number.NEGATIVE_INFINITY;

  constructor(leader: Leadership, followers: ReadonlyMap<string, Follower>, parts: ReplicationParts) {
    this.#leader = leader;
    this.#followers = followers;
    this.#parts = parts;
  }

  get state(): ListState['kind'] {
    return this.#state.kind;
  }

  /** The listed followers, in the order in which they would take over. While `changing`, those of the old list. */
  get names(): readonly string[] {
    return namesOf('listed' in this.#state ? this.#state.listed : []);
  }

  /** True if the registry names another leader, or is a new registry that does not know this one. */
  get isDeposed(): boolean {
    return this.#isDeposed;
  }

  /** False once this node has stepped down or knows that it is deposed. */
  get isLeading(): boolean {
    return !this.#leader.confirmations.isEnded && !this.#isDeposed;
  }

  /**
   * When `store` or `checkRegistry` last got a response from the registry. For a stream that is not strict, every call
   * counts.
   */
  get registrySeenAtMs(): number {
    return this.#registrySeenAtMs;
  }

  /** The number of the current term. */
  get termNumber(): number {
    return (this.#leader.held.row.terms.at(-1) ?? this.#leader.firstTerm).number;
  }

  /** True if it is certain that the stored list has exactly these followers. */
  isStored(followers: readonly Follower[]): boolean {
    if (this.#state.kind !== 'stored') return false;
    const { listed } = this.#state;
    return followers.length === listed.length && followers.every((one) => listed.includes(one));
  }

  /**
   * Writes a new list to the registry, and then begins a term with it. Resolves without calling `onStored` if one of
   * the followers is lost meanwhile. `onStored` runs synchronously with the state change, so that no failure can come
   * between them.
   */
  async store(proposed: readonly Follower[], onStored: () => void): Promise<void> {
    const { held, strict, firstTerm, confirmations } = this.#leader;
    const isInSync = ({ sender }: Follower): boolean => sender.next >= confirmations.next;
    invariant(proposed.every(isInSync), 'a listed copy has every confirmed record');
    // From now on the registry may list each proposed follower, even if the write fails. A stale list stays stale until
    // the write is complete.
    if ('listed' in this.#state) this.#state = { kind: 'changing', listed: this.#state.listed, proposed };
    // `isGrowing` lets a formerly unreplicated stream continue alone, which ends with its first listed follower.
    if (held.row.isGrowing === true) await held.save({ isGrowing: undefined });
    const others = proposed.map(({ name, start }) => ({ name, ...must(start, 'the answer of a complete copy') }));
    // `holder` is the id of a replica, and `run` the id of its current start. `listInSync` returns false if this leader
    // is deposed.
    const replicas = [{ name: this.#parts.self, holder: held.row.holder, run: held.run }, ...others];
    if ((await strict?.listInSync(firstTerm.id, replicas)) === false) this.#isDeposed = true;
    this.#registrySeenAtMs = this.#parts.clock.now();
    if (!proposed.every((one) => this.hasSession(one))) return;
    // Store the term only after the registry write. Otherwise each retry would add a term while the registry has no
    // majority.
    await this.beginTerm(proposed);
    if (!proposed.every((one) => this.hasSession(one))) return;
    this.#state = { kind: 'stored', listed: proposed };
    onStored();
  }

  /**
   * Stores a term with these followers, unless the current term has them. It changes neither the registry nor `state`.
   */
  async beginTerm(followers: readonly Follower[]): Promise<void> {
    this.requireLeading();
    const { held, strict } = this.#leader;
    const { row, log } = held;
    const names = namesOf(followers);
    if (followersOfTerm(row.terms.at(-1)).join() === names.join()) {
      await this.#parts.store.stored();
      return;
    }
    const number = this.termNumber + (strict === undefined ? termStep.notStrict : termStep.strict);
    const [copy, ...others] = names;
    // In a stored term, `home` is the leader, `copy` the first follower, and `others` the remaining ones.
    const followerFields = { ...(copy !== undefined && { copy }), ...(others.length > 0 && { others }) };
    const term = { id: this.#parts.newId(), number, first: log.end, home: this.#parts.self, ...followerFields };
    await held.save({ terms: addTerm(row.terms, term, firstRetainedOf(log)) });
    this.requireLeading();
  }

  /** Stops confirming records until the next `store` or `becomeAlone`. */
  becomeStale(): void {
    this.#state = { kind: 'stale' };
  }

  /** Call it only when a term without followers is stored, and all followers are `filling`. */
  becomeAlone(): void {
    this.#state = { kind: 'alone' };
  }

  /** While `alone`, confirms what the leader has stored. */
  confirmAlone(): void {
    if (this.#state.kind === 'alone') this.#confirmUpTo(this.#leader.held.log.end, this.#leader.state.revision, 1);
  }

  /**
   * Confirms what all `joining` and `complete` followers have stored, listed or not. That covers each list that may be
   * stored.
   */
  confirmReplicated(): void {
    const state = this.#state;
    if (state.kind === 'stale' || state.kind === 'alone' || !this.isLeading) return;
    const { terms } = this.#leader.held.row;
    let [next, revision, replicas] = [Infinity, Infinity, 1];
    for (const { stage, sender } of this.#followers.values()) {
      if (stage === 'filling') continue;
      // A follower that has not reached the current term would treat its newest records as unconfirmed.
      if (!sender.hasReached(terms)) return;
      next = Math.min(next, sender.next);
      revision = Math.min(revision, sender.revision);
      replicas += 1;
    }
    // `next` is infinite if there is no follower, and would then confirm all later records.
    invariant(replicas > 1, 'that the agreed followers are among the copies');
    this.#assertReplicated(state.listed, next);
    if (state.kind === 'changing') this.#assertReplicated(state.proposed, next);
    this.#confirmUpTo(next, revision, replicas);
  }

  /** Checks whether the registry still names this leader, and keeps its entry up to date. Never rejects. */
  async checkRegistry(): Promise<void> {
    const { strict, firstTerm, held } = this.#leader;
    try {
      if ((await strict?.refresh(firstTerm.id)) === false) this.#isDeposed = true;
      this.#registrySeenAtMs = this.#parts.clock.now();
    } catch (error) {
      this.#parts.logger.debug('the registry did not respond for a stream', { stream: held.row.stream, error });
    }
  }

  /**
   * Rejects unless the followers or the registry prove that nobody has taken over a strict stream. Used by reads that
   * must see every receipt.
   */
  async checkLeader(): Promise<void> {
    const { strict, firstTerm, held } = this.#leader;
    if (strict === undefined) return;
    const followers = this.state === 'stored' ? this.names : [];
    await checkLeader(held.row, { followers, isReplaced: () => strict.isReplaced(firstTerm.id) }, this.#parts);
  }

  /** False once the follower is removed, even if its node has a new session. */
  hasSession(follower: Follower): boolean {
    return this.#followers.get(follower.name) === follower;
  }

  /** Throws if the leadership, or the session of this follower, has ended. Both can happen during any `await`. */
  requireLeading(follower?: Follower): void {
    if (this.isLeading && (follower === undefined || this.hasSession(follower))) return;
    const { stream } = this.#leader.held.row;
    throw new ClusterError('unavailable', `stream ${stream} has changed its leader or its replicas`);
  }

  #assertReplicated(listed: readonly Follower[], next: number): void {
    for (const follower of listed) {
      invariant(this.hasSession(follower), 'no receipt after the session of a listed follower has ended');
      invariant(follower.sender.next >= next, 'a confirmed record on each follower that may be listed');
    }
  }

  #confirmUpTo(next: number, revision: number, replicas: number): void {
    const { held, confirmations, strict } = this.#leader;
    // Only a listed follower can pass this receipt on to the next leader.
    invariant(replicas > 1 || strict === undefined, 'two disks for a receipt of a strict stream');
    invariant(next <= sendableEnd(held.log), 'a confirmed record on the disk of the leader');
    // Confirmed records need not be retained for the followers any longer.
    held.keepFrom(Math.max(next, confirmations.next));
    confirmations.confirm(next, revision, replicas);
  }
}

function namesOf(followers: readonly Follower[]): readonly string[] {
  return followers.map(({ name }) => name).toSorted();
}
