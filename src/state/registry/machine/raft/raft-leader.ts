import { invariant } from '../../../../base/assert.ts';
import { after, type MonotonicMs } from '../../../../base/clock.ts';
import { FollowerProgress } from './follower-progress.ts';
import type { RaftEffects, RaftRules, RaftSnapshot } from './raft-effects.ts';
import { type Voter, votersMax, votersToBytes } from './raft-entry.ts';
import type { RaftJournal } from './raft-journal.ts';
import type { RaftLog } from './raft-log.ts';
import type { AppendResponse, SnapshotResponse } from './raft-message.ts';

/** The parts of its `RaftMachine` that a leader uses. */
export interface LeaderContext {
  readonly self: string;
  readonly term: number;
  readonly log: RaftLog;
  readonly rules: RaftRules;
  readonly effects: RaftEffects;
  readonly journal: RaftJournal;
  readonly snapshot: RaftSnapshot | undefined;
  send(to: string, message: Parameters<RaftEffects['send']>[1]): void;
  /** Appends an entry of this term, starts writing it, and returns its index. */
  append(kind: 'command' | 'empty' | 'voters', data: Uint8Array): number;
  stepDown(now: MonotonicMs): void;
}

/**
 * Why a change of the voters was refused.
 * - `busy`: another change or a transfer is in progress, or the leader has not yet committed in its term.
 * - `known`: the voter to add is already listed. `full`: the list has `votersMax` voters.
 * - `unknown`: the voter to remove is not listed. `last`: it is the only one.
 */
export type VoterChangeRefusal = 'not-leader' | 'busy' | 'known' | 'unknown' | 'last' | 'full';

/**
 * The leader role, for one term. `RaftMachine` creates it on winning an election, and discards it on stepping down. It
 * replicates the log, advances the commit index, confirms reads, changes the voters and transfers leadership. Each
 * follower has a `FollowerProgress`.
 *
 * Every heartbeat starts a new round, whose number the followers echo. The leader steps down if no majority has
 * responded for an election timeout.
 *
 * Invariants:
 * - An entry is committed only when a majority has synced it. The leader's own disk counts like any other.
 * - Only entries of this term are committed directly, so the term begins with an empty entry.
 * - A read waits for that first commit, and for a majority to respond to a round that began after the read.
 * - At most one membership change is uncommitted, and a new voter catches up before it is added.
 */
export class RaftLeader {
  readonly #context: LeaderContext;
  /** Progress of every other voter and of `#learner`, by id. */
  readonly #peers = new Map<string, FollowerProgress>();
  /** Index of this term's empty entry. Until it is committed, the leader's commit index may be out of date. */
  readonly #firstIndex: number;
  #heartbeatAt: MonotonicMs;
  /** When to check next that a majority still responds. */
  #quorumCheckAt: MonotonicMs;
  /** Number of the latest heartbeat round. */
  #round = 0;
  /** Pending reads, each with the round that a majority must confirm. */
  #reads: { readonly id: number; readonly round: number }[] = [];
  /** A node that receives the log before it becomes a voter (a learner), and when the attempt is abandoned. */
  #learner: { readonly voter: Voter; readonly untilMs: MonotonicMs } | undefined;
  /** The target of a leadership transfer in progress, and when the transfer is abandoned. */
  #transfer: { readonly to: string; readonly untilMs: MonotonicMs } | undefined;

  constructor(context: LeaderContext, emptyEntry: Uint8Array, now: MonotonicMs) {
    this.#context = context;
    this.#heartbeatAt = now;
    this.#quorumCheckAt = after(now, context.rules.electionMs);
    this.#firstIndex = context.append('empty', emptyEntry);
    this.#refreshPeers(now);
  }

  /** When `tick` next has work to do. */
  get wakeAt(): MonotonicMs {
    return this.#heartbeatAt < this.#quorumCheckAt ? this.#heartbeatAt : this.#quorumCheckAt;
  }

  /** Whether an entry of this term is committed, so that the commit index covers all earlier terms. */
  get isReady(): boolean {
    return this.#context.journal.commit >= this.#firstIndex;
  }

  get isTransferring(): boolean {
    return this.#transfer !== undefined;
  }

  /** The match index and last response time of each follower, by id. */
  get progress(): ReadonlyMap<string, { readonly match: number; readonly heardAt: MonotonicMs }> {
    return this.#peers;
  }

  tick(now: MonotonicMs): void {
    if (now >= this.#quorumCheckAt) {
      this.#quorumCheckAt = after(now, this.#context.rules.electionMs);
      if (this.majoritySeenAt(now) < now - this.#context.rules.electionMs) {
        this.#context.stepDown(now);
        return;
      }
    }
    if (this.#transfer !== undefined && now >= this.#transfer.untilMs) this.#transfer = undefined;
    if (this.#learner !== undefined && now >= this.#learner.untilMs) this.#dropLearner(now);
    if (now >= this.#heartbeatAt) this.#sendHeartbeats(now);
  }

  /** Makes the heartbeat due now, and the quorum check too if it is due soon. */
  makeHeartbeatDue(now: MonotonicMs): void {
    this.#heartbeatAt = now;
    if (this.#quorumCheckAt - now < this.#context.rules.heartbeatMs / 2) this.#quorumCheckAt = now;
  }

  /** Postpones the quorum check after this process was stalled, so that queued responses are read first. */
  postponeQuorumCheck(now: MonotonicMs): void {
    const later = after(now, this.#context.rules.heartbeatMs);
    if (this.#quorumCheckAt < later) this.#quorumCheckAt = later;
  }

  /** Sends new entries, and starts a round for new reads. The driver calls it once per event-loop turn. */
  flush(now: MonotonicMs): void {
    const needsRound = this.#reads.some(({ round }) => round > this.#round);
    // Start a round only when the previous one is confirmed, so that the reads that arrive meanwhile share the next.
    if (needsRound && this.#confirmedRound() >= this.#round) this.#sendHeartbeats(now);
    for (const peer of this.#peers.values()) this.#replicate(peer);
  }

  read(id: number): void {
    this.#reads.push({ id, round: this.#round + 1 });
  }

  /** Starts a leadership transfer to the most up-to-date voter. Returns false if there is no other voter. */
  transfer(now: MonotonicMs): boolean {
    const voters = this.#context.log.voters.flatMap(({ id }) => this.#peers.get(id) ?? []);
    const best = voters.toSorted((left, right) => right.match - left.match || right.round - left.round)[0];
    if (best === undefined) return false;
    this.#transfer = { to: best.id, untilMs: after(now, this.#context.rules.electionMs) };
    this.#finishTransfer(best);
    return true;
  }

  /**
   * Starts replicating to a new voter, which is added once it has caught up. If the list is full, only a replacement
   * for a listed address is accepted, and it waits until a voter is removed.
   */
  addVoter(voter: Voter, now: MonotonicMs): VoterChangeRefusal | undefined {
    const { voters } = this.#context.log;
    if (voters.some(({ id }) => id === voter.id)) return 'known';
    if (voters.length >= votersMax && !voters.some(({ address }) => address === voter.address)) return 'full';
    if (this.#learner !== undefined || !this.#mayChange()) return 'busy';
    this.#learner = { voter, untilMs: after(now, catchUpTimeoutMs) };
    this.#refreshPeers(now);
    return undefined;
  }

  removeVoter(id: string, now: MonotonicMs): VoterChangeRefusal | undefined {
    const { voters } = this.#context.log;
    const remainingVoters = voters.filter((voter) => voter.id !== id);
    if (remainingVoters.length === voters.length) return 'unknown';
    if (remainingVoters.length === 0) return 'last';
    if (!this.#mayChange()) return 'busy';
    this.#changeVoters(remainingVoters, now);
    return undefined;
  }

  onAppendResponse(from: string, response: AppendResponse, now: MonotonicMs): void {
    const peer = this.#recordResponse(from, response.round, now);
    if (peer === undefined || response.index > this.#context.log.last) return;
    if (!response.isMatch) {
      if (peer.recordMismatch(response.previousIndex, response.index)) this.#replicate(peer);
      return;
    }
    const isNew = peer.recordMatch(response.index);
    if (isNew) this.advanceCommit();
    this.#promoteLearner(peer, now);
    this.#finishTransfer(peer);
    this.#replicate(peer);
  }

  onSnapshotResponse(from: string, response: SnapshotResponse, now: MonotonicMs): void {
    const peer = this.#recordResponse(from, response.round, now);
    if (peer?.mode !== 'snapshot' || peer.snapshotIndex !== response.lastIndex) return;
    // Resend the same chunk only if the response is to a later round, which shows that the chunk was lost.
    if (response.offset === peer.offset && response.round <= peer.chunkRound) return;
    peer.offset = response.offset;
    this.#sendSnapshotChunk(peer);
  }

  /**
   * Commits what a majority has synced. Entries of earlier terms are committed only indirectly, by a later entry of
   * this term.
   */
  advanceCommit(): void {
    const { log, term, journal } = this.#context;
    const index = this.#quorumValue((peer) => peer.match, journal.stored);
    if (index > journal.commit && log.termAt(index) === term) this.#commit(index);
    this.#confirmReads();
  }

  #commit(index: number): void {
    const { log, self, journal } = this.#context;
    let synced = 0;
    for (const { id } of log.voters) {
      if ((id === self ? journal.stored : (this.#peers.get(id)?.match ?? 0)) >= index) synced += 1;
    }
    invariant(2 * synced > log.voters.length, 'a majority that has synced a committed entry');
    invariant(log.termAt(index) === this.#context.term, 'that a leader commits an entry of its own term');
    journal.commitTo(index);
  }

  /** The highest value that a majority of the voters has reached. */
  #quorumValue(valueOf: (peer: FollowerProgress) => number, ownValue: number): number {
    const { log, self } = this.#context;
    const values = log.voters.map(({ id }) => {
      if (id === self) return ownValue;
      const peer = this.#peers.get(id);
      return peer === undefined ? 0 : valueOf(peer);
    });
    values.sort((left, right) => right - left);
    return values[Math.floor(values.length / 2)] ?? 0;
  }

  #confirmedRound(): number {
    return this.#quorumValue((peer) => peer.round, this.#round);
  }

  #confirmReads(): void {
    if (this.#reads.length === 0 || !this.isReady) return;
    const confirmed = this.#confirmedRound();
    const ready = this.#reads.filter(({ round }) => round <= confirmed);
    if (ready.length === 0) return;
    const { log, journal, term } = this.#context;
    invariant(log.termAt(journal.commit) === term, 'a commit in this term before a read');
    this.#reads = this.#reads.filter(({ round }) => round > confirmed);
    for (const { id } of ready) this.#context.effects.readReady(id);
  }

  #recordResponse(from: string, round: number, now: MonotonicMs): FollowerProgress | undefined {
    const peer = this.#peers.get(from);
    if (peer === undefined || round > this.#round) return undefined;
    peer.heardAt = now;
    if (round > peer.round) {
      peer.round = round;
      this.#confirmReads();
    }
    return peer;
  }

  /** The latest time by which a majority had responded. */
  majoritySeenAt(now: MonotonicMs): number {
    return this.#quorumValue((peer) => peer.heardAt, now);
  }

  #sendHeartbeats(now: MonotonicMs): void {
    this.#heartbeatAt = after(now, this.#context.rules.heartbeatMs);
    this.#round += 1;
    for (const peer of this.#peers.values()) {
      if (peer.mode === 'snapshot') this.#sendSnapshotChunk(peer, 'heartbeat');
      else this.#sendEntries(peer, 0);
    }
    this.#confirmReads();
  }

  #replicate(peer: FollowerProgress): void {
    const { log, rules } = this.#context;
    if (!peer.canSend(rules.messagesMax)) return;
    // The entry before `peer.next` is compacted, so the follower needs a snapshot.
    if (log.termAt(peer.next - 1) === undefined) {
      this.#beginSnapshot(peer);
      return;
    }
    while (peer.next <= log.last && peer.canSend(rules.messagesMax)) this.#sendEntries(peer, rules.messageBytes);
  }

  /**
   * Sends entries from `peer.next` on. If `bytesMax` is 0 it sends a heartbeat, which also reveals whether earlier
   * messages were lost.
   */
  #sendEntries(peer: FollowerProgress, bytesMax: number): void {
    const { log, term, journal } = this.#context;
    const { commit } = journal;
    const previousIndex = peer.next - 1;
    const previousTerm = log.termAt(previousIndex);
    if (previousTerm === undefined) {
      this.#beginSnapshot(peer);
      return;
    }
    const entries = bytesMax === 0 ? [] : log.slice(peer.next, bytesMax);
    const round = this.#round;
    this.#context.send(peer.id, { kind: 'append', term, previousIndex, previousTerm, commit, round, entries });
    if (peer.mode === 'probe') peer.isWaiting = true;
    if (peer.mode !== 'stream' || entries.length === 0) return;
    peer.next += entries.length;
    peer.inFlight.push(peer.next - 1);
  }

  #beginSnapshot(peer: FollowerProgress): void {
    const { snapshot } = this.#context;
    if (snapshot === undefined) return;
    peer.probe(snapshot.index + 1);
    peer.mode = 'snapshot';
    peer.snapshotIndex = snapshot.index;
    peer.offset = 0;
    this.#sendSnapshotChunk(peer);
  }

  /**
   * Sends the next snapshot chunk, or as a heartbeat an empty chunk at the end, to which the follower responds with the
   * offset that it needs. Resending real chunks would pile them up on a slow network.
   */
  #sendSnapshotChunk(peer: FollowerProgress, purpose: 'next' | 'heartbeat' = 'next'): void {
    const { snapshot, term, rules } = this.#context;
    if (snapshot === undefined) return;
    if (snapshot.index !== peer.snapshotIndex) {
      this.#beginSnapshot(peer);
      return;
    }
    const { index: lastIndex, term: lastTerm, voters, data } = snapshot;
    if (purpose === 'next') peer.chunkRound = this.#round;
    const offset = purpose === 'next' ? peer.offset : data.length;
    const bytes = data.subarray(offset, offset + rules.messageBytes);
    const chunkFields = { lastIndex, lastTerm, voters, offset, totalBytes: data.length, round: this.#round };
    this.#context.send(peer.id, { kind: 'snapshot', term, ...chunkFields, bytes });
  }

  /**
   * Whether a membership change may begin: only one at a time, and only after a commit in this term. Otherwise two
   * disjoint majorities could exist.
   */
  #mayChange(): boolean {
    const { log, journal } = this.#context;
    return this.isReady && log.votersIndex <= journal.commit && this.#transfer === undefined;
  }

  #promoteLearner(peer: FollowerProgress, now: MonotonicMs): void {
    const voter = this.#learner?.voter;
    const { log, journal } = this.#context;
    if (voter === undefined || voter.id !== peer.id || peer.match < journal.commit || !this.#mayChange()) return;
    if (log.voters.length >= votersMax) return;
    this.#learner = undefined;
    this.#changeVoters([...log.voters, voter], now);
  }

  #changeVoters(voters: readonly Voter[], now: MonotonicMs): void {
    const { log, journal, term } = this.#context;
    invariant(log.votersIndex <= journal.commit, 'one change of the voters at a time');
    invariant(log.termAt(journal.commit) === term, 'a commit in this term before the voters change');
    this.#context.append('voters', votersToBytes(voters));
    this.#refreshPeers(now);
  }

  #dropLearner(now: MonotonicMs): void {
    this.#learner = undefined;
    this.#refreshPeers(now);
  }

  /** Tells the target of a transfer to start an election, once it has the whole log. */
  #finishTransfer(peer: FollowerProgress): void {
    const { log, term } = this.#context;
    if (this.#transfer?.to === peer.id && peer.match === log.last) {
      this.#context.send(peer.id, { kind: 'campaign', term });
    }
  }

  #refreshPeers(now: MonotonicMs): void {
    const { log, self } = this.#context;
    const learner = this.#learner?.voter;
    const expected = new Set([...log.voters, ...(learner === undefined ? [] : [learner])].map(({ id }) => id));
    expected.delete(self);
    for (const id of this.#peers.keys()) if (!expected.has(id)) this.#peers.delete(id);
    for (const id of expected) {
      if (!this.#peers.has(id)) this.#peers.set(id, new FollowerProgress(id, log.last + 1, now));
    }
  }
}

/** How long a new voter may take to catch up. */
const catchUpTimeoutMs = 60_000;
