import { invariant } from '../../../../base/assert.ts';
import { emptyBytes } from '../../../../base/bytes.ts';
import { after, type MonotonicMs, toMonotonicMs } from '../../../../base/clock.ts';
import type { Random } from '../../../../base/random.ts';
import { ElectionBackoff } from './election-backoff.ts';
import type { RaftEffects, RaftRules, RaftSnapshot, StoredVote } from './raft-effects.ts';
import type { RaftEntry, Voter } from './raft-entry.ts';
import { type FollowerContext, RaftFollower } from './raft-follower.ts';
import { RaftJournal } from './raft-journal.ts';
import { RaftLeader, type VoterChangeRefusal } from './raft-leader.ts';
import type { RaftLog } from './raft-log.ts';
import type { CampaignRequest, RaftMessage, VoteResponse, VoteRequest } from './raft-message.ts';

/** The role of a voter. A `pre-candidate` checks whether it could win an election, without changing any term. */
export type RaftRole = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** The persistent state with which a voter starts. */
export interface RaftStart {
  readonly vote: StoredVote;
  readonly snapshot: RaftSnapshot | undefined;
  /** The entries after the snapshot. */
  readonly entries: readonly RaftEntry[];
}

export interface RaftDeps {
  /** The id of this voter. */
  readonly self: string;
  readonly rules: RaftRules;
  readonly random: Random;
  readonly effects: RaftEffects;
}

/**
 * Limit on the messages held back while a vote is being synced. Beyond it the oldest is dropped, which Raft tolerates
 * like any loss.
 */
const heldMax = 256;
/**
 * After voting, a voter extends its election timeout by this multiple of the vote's sync time. That covers its own
 * sync, that of another voter, and two messages between equally busy nodes.
 */
const syncsPerElection = 4;
/**
 * For this many election timeouts, a pre-candidate has precedence over equal ones with a higher id. The limit exists
 * because it may be unable to reach a majority.
 */
const precedenceElections = 3;

/**
 * One voter of a Raft group (Ongaro and Ousterhout, 2014), with pre-vote, check-quorum, read index, leadership transfer
 * and single-voter membership changes. See docs/internals/raft.md.
 *
 * This is a pure state machine. The driver feeds it messages, ticks and completed writes, and it acts through
 * `RaftEffects`. It handles terms and elections itself, and delegates replication to `RaftLeader` and `RaftFollower`.
 *
 * A follower whose election timeout expires becomes a pre-candidate. A majority of pre-votes makes it a candidate, and
 * a majority of votes the leader. A message from a leader, or a higher term, makes it a follower again.
 *
 * Invariants:
 * - The term never decreases, and there is at most one vote per term.
 * - No message is sent while a change of term or vote is not yet synced.
 * - Only synced entries are acknowledged or count towards a commit, including the leader's own.
 * - A voter in contact with a leader ignores vote requests for a higher term, except in a transfer.
 */
export class RaftMachine {
  /** Number of messages received that no correct voter sends. */
  invalidMessageCount = 0;
  readonly self: string;
  readonly #deps: RaftDeps;
  readonly #journal: RaftJournal;
  readonly #backoff = new ElectionBackoff();
  #term: number;
  /** Id of the candidate that got this voter's vote in `#term`, or empty. */
  #vote: string;
  #role: RaftRole = 'follower';
  #leader: string | undefined;
  #leaderSeenAt = toMonotonicMs(Number.NEGATIVE_INFINITY);
  /** When the election timeout expires. A leader ignores it. */
  #electionAt: MonotonicMs;
  #snapshot: RaftSnapshot | undefined;
  /** Number of `saveVote` calls that have not completed. Messages are held while it is above 0. */
  #unsavedVotes = 0;
  /** When this voter last cast a vote. It is reset once that vote is synced. */
  #votedAt: MonotonicMs | undefined;
  #preCandidateSince = 0;
  /** Outgoing messages that wait until the vote is synced. */
  #held: (readonly [to: string, message: RaftMessage])[] = [];
  /** Ids of the voters that granted the current pre-vote or vote. */
  #votes = new Set<string>();
  /** Set exactly while this voter is the leader. */
  #leading: RaftLeader | undefined;
  /** Set while this voter follows a known leader. */
  #following: RaftFollower | undefined;

  constructor(deps: RaftDeps, { vote, snapshot, entries }: RaftStart, now: MonotonicMs) {
    this.#deps = deps;
    this.self = deps.self;
    this.#term = vote.term;
    this.#vote = vote.vote;
    this.#snapshot = snapshot;
    this.#journal = new RaftJournal(deps.effects, snapshot, entries);
    this.#electionAt = this.#randomElectionDeadline(now);
  }

  get #log(): RaftLog {
    return this.#journal.log;
  }

  get role(): RaftRole {
    return this.#role;
  }

  get term(): number {
    return this.#term;
  }

  /** The id of the leader, or `undefined` if none is known. */
  get leader(): string | undefined {
    return this.#leader;
  }

  get commit(): number {
    return this.#journal.commit;
  }

  /** Index of the last entry that is synced on this voter. */
  get stored(): number {
    return this.#journal.stored;
  }

  get log(): Pick<RaftLog, 'start' | 'last' | 'bytes' | 'voters' | 'termAt' | 'votersAt' | 'entryAt' | 'votersIndex'> {
    return this.#log;
  }

  /** Progress of each follower, or `undefined` if this voter is not the leader. */
  get progress(): RaftLeader['progress'] | undefined {
    return this.#leading?.progress;
  }

  /** Whether this voter is the leader and has committed an entry of its term. */
  get isReady(): boolean {
    return this.#leading?.isReady === true;
  }

  /** Whether a leadership transfer is in progress. Proposals are refused meanwhile. */
  get isTransferring(): boolean {
    return this.#leading?.isTransferring === true;
  }

  /** Whether this is a follower that has missed two heartbeats of its leader, so that an election may follow. */
  isLeaderLate(now: MonotonicMs): boolean {
    const isFollowing = this.#role === 'follower' && this.#leader !== undefined;
    return isFollowing && now - this.#leaderSeenAt >= 2 * this.#deps.rules.heartbeatMs;
  }

  /** When `tick` next has work to do. */
  get wakeAt(): MonotonicMs {
    return this.#leading?.wakeAt ?? this.#electionAt;
  }

  /** The latest time by which a majority had responded, or `undefined` if this voter is not the leader. */
  findMajoritySeenAt(now: MonotonicMs): number | undefined {
    return this.#leading?.majoritySeenAt(now);
  }

  /**
   * Applies the entries that were known to be committed before a restart. A sole voter starts its election immediately.
   */
  resume(commit: number, now: MonotonicMs): void {
    this.#journal.commitTo(commit);
    if (this.#log.voters.length === 1) this.#startPreVote(now);
  }

  /**
   * Runs the timers. With `isHeartbeat`, a leader sends its heartbeat now; a driver that passes it every `heartbeatMs`
   * need not wake a leader at `wakeAt`.
   */
  tick(now: MonotonicMs, isHeartbeat = false): void {
    const { heartbeatMs, electionMs } = this.#deps.rules;
    // This process was stalled. Postpone the timeouts, so that queued messages are read first.
    if (now - this.wakeAt > electionMs / 2) {
      this.#electionAt = after(now, heartbeatMs);
      this.#leading?.postponeQuorumCheck(now);
    }
    if (isHeartbeat) this.#leading?.makeHeartbeatDue(now);
    if (this.#leading !== undefined) this.#leading.tick(now);
    else if (now >= this.#electionAt) this.#startPreVote(now);
  }

  /**
   * Shortens the election timeout because the leader's connection has closed, as when its process exits. If it is still
   * the leader, the voters in contact with it do not grant the pre-vote.
   */
  suspectLeader(now: MonotonicMs): void {
    if (this.#role !== 'follower') return;
    this.#leaderSeenAt = toMonotonicMs(Number.NEGATIVE_INFINITY);
    this.#electionAt = toMonotonicMs(Math.min(this.#electionAt, this.#randomElectionDeadline(now, 4)));
  }

  /**
   * Sends the messages that result from recent calls of `propose`, `read` and `receive`. Call it once per event-loop
   * turn.
   */
  flush(now: MonotonicMs): void {
    this.#leading?.flush(now);
    this.#leading?.advanceCommit();
  }

  /** Appends a command and returns its index, or returns why it was not appended. */
  propose(data: Uint8Array): number | 'not-leader' | 'overloaded' {
    if (this.#leading === undefined || this.#leading.isTransferring) return 'not-leader';
    if (this.#journal.waitingBytes + data.length > this.#deps.rules.waitingBytesMax) return 'overloaded';
    return this.#append('command', data);
  }

  /**
   * Starts a linearizable read: `readReady` is called with `id` once a majority has confirmed the leadership. Returns
   * false if this voter is not the leader.
   */
  read(id: number): boolean {
    this.#leading?.read(id);
    return this.#leading !== undefined;
  }

  /** Starts a leadership transfer. Returns false if this voter is not the leader, or is the only voter. */
  transfer(now: MonotonicMs): boolean {
    return this.#leading?.transfer(now) ?? false;
  }

  /** Starts adding a voter, which joins the list once it has caught up. */
  addVoter(voter: Voter, now: MonotonicMs): VoterChangeRefusal | undefined {
    return this.#leading === undefined ? 'not-leader' : this.#leading.addVoter(voter, now);
  }

  removeVoter(id: string, now: MonotonicMs): VoterChangeRefusal | undefined {
    return this.#leading === undefined ? 'not-leader' : this.#leading.removeVoter(id, now);
  }

  /**
   * Bootstraps a new group from this voter, with `voters` as the data of the first entry. The logs of all voters MUST
   * be empty.
   */
  bootstrap(voters: Uint8Array, now: MonotonicMs): void {
    if (this.#log.last > 0) return;
    this.#setVote(this.#term + 1, '');
    this.#journal.write([{ term: this.#term, kind: 'voters', data: voters }]);
    this.#campaign(now, false);
  }

  /**
   * Adopts a snapshot of this voter's own state, and drops the synced entries that it covers. The last
   * `retainedEntries` are retained for followers that are slightly behind.
   */
  compact(snapshot: RaftSnapshot, retainedEntries: number): void {
    invariant(snapshot.index <= this.commit, 'only committed entries in a snapshot');
    if (snapshot.index <= (this.#snapshot?.index ?? 0)) return;
    this.#snapshot = snapshot;
    this.#log.compact(Math.max(this.#log.start, Math.min(snapshot.index, this.#journal.stored) - retainedEntries));
  }

  /** Called by the driver when the oldest pending `saveVote` is synced. */
  voteSaved(now: MonotonicMs): void {
    this.#unsavedVotes -= 1;
    if (this.#unsavedVotes > 0) return;
    this.#extendElection(now);
    const held = this.#held;
    this.#held = [];
    for (const [to, message] of held) this.#deps.effects.send(to, message);
    if (this.#role === 'candidate' && this.#vote === this.self) this.#countVote(this.self, now);
  }

  /**
   * Extends the election timeout in proportion to the vote's sync time. On a busy node a sync takes several event-loop
   * turns, and the next election would interrupt one that is about to succeed.
   */
  #extendElection(now: MonotonicMs): void {
    const syncMs = Math.min(now - (this.#votedAt ?? now), this.#deps.rules.electionMs);
    this.#votedAt = undefined;
    if (this.#leader === undefined) this.#electionAt = after(this.#electionAt, syncsPerElection * syncMs);
  }

  /** Called by the driver when the oldest pending write or snapshot is synced. */
  written(now: MonotonicMs): void {
    this.#journal.written();
    if (this.#leading !== undefined) {
      this.#leading.advanceCommit();
      this.#leaveIfRemoved(now);
    } else this.#following?.acknowledge();
  }

  receive(from: string, message: RaftMessage, now: MonotonicMs): void {
    if (message.kind === 'vote') {
      this.#onVote(from, message, now);
      return;
    }
    // A granted pre-vote carries the term that would begin, which must not make this voter step into that term.
    const isGrantedPreVote = message.kind === 'vote-answer' && message.isPreVote && message.isGranted;
    if (message.term > this.#term && !isGrantedPreVote) this.#becomeFollower(message.term, undefined, now);
    if (message.term < this.#term) this.#rejectStaleLeader(from, message);
    else this.#onMessage(from, message, now);
  }

  #onMessage(from: string, message: Exclude<RaftMessage, VoteRequest>, now: MonotonicMs): void {
    switch (message.kind) {
      case 'vote-answer':
        this.#onVoteResponse(from, message, now);
        return;
      case 'append':
        if (this.#acceptLeader(from, now) && this.#following?.onAppend(message) === false) {
          this.invalidMessageCount += 1;
        }
        return;
      case 'snapshot':
        if (this.#acceptLeader(from, now)) this.#following?.onSnapshot(message);
        return;
      case 'append-answer':
        this.#leading?.onAppendResponse(from, message, now);
        this.#leaveIfRemoved(now);
        return;
      case 'snapshot-answer':
        this.#leading?.onSnapshotResponse(from, message, now);
        return;
      case 'campaign':
        this.#onCampaign(from, message, now);
    }
  }

  /** Rejects a request from the leader of an earlier term, so that it learns of the current one. */
  #rejectStaleLeader(from: string, message: RaftMessage): void {
    if (message.kind !== 'append' && message.kind !== 'snapshot') return;
    const { round } = message;
    this.#send(from, { kind: 'append-answer', term: this.#term, isMatch: false, index: 0, previousIndex: 0, round });
  }

  #onVote(from: string, request: VoteRequest, now: MonotonicMs): void {
    const { isPreVote, isTransfer } = request;
    // A voter that was partitioned must not depose a healthy leader.
    if (this.#hasLiveLeader(now) && !isTransfer && request.term > this.#term) return;
    if (isPreVote) {
      this.#onPreVote(from, request, now);
      return;
    }
    if (request.term > this.#term) this.#becomeFollower(request.term, undefined, now);
    const canVoteForSender = this.#vote === from || (this.#vote === '' && this.#leader === undefined);
    const isGranted = request.term === this.#term && canVoteForSender && this.#isUpToDate(request);
    if (isGranted) {
      if (this.#vote !== from) this.#voteFor(from, this.#term, now);
      this.#electionAt = this.#randomElectionDeadline(now);
    }
    this.#send(from, { kind: 'vote-answer', term: this.#term, isPreVote, isGranted });
  }

  #onPreVote(from: string, request: VoteRequest, now: MonotonicMs): void {
    // Repeat this voter's own request, which the others may have ignored while they still had a leader.
    if (this.#hasPrecedence(from, request, now)) {
      this.#requestVotes({ term: request.term, isPreVote: true, isTransfer: false });
      return;
    }
    const isGranted = request.term > this.#term && this.#isUpToDate(request);
    const term = isGranted ? request.term : this.#term;
    this.#send(from, { kind: 'vote-answer', term, isPreVote: true, isGranted });
  }

  /**
   * Whether this pre-candidate has precedence over the sender, by its lower id. Two pre-candidates with equal logs
   * would grant each other's pre-votes and split the vote. Random timeouts prevent that only while messages are fast.
   */
  #hasPrecedence(from: string, { term, lastTerm, lastIndex }: VoteRequest, now: MonotonicMs): boolean {
    const isEqual = term === this.#term + 1 && lastTerm === this.#log.lastTerm && lastIndex === this.#log.last;
    const isWithinPrecedenceTime = now - this.#preCandidateSince < precedenceElections * this.#deps.rules.electionMs;
    return this.#role === 'pre-candidate' && isEqual && isWithinPrecedenceTime && this.self < from;
  }

  #hasLiveLeader(now: MonotonicMs): boolean {
    const isRecent = this.#leader !== undefined && now - this.#leaderSeenAt < this.#deps.rules.electionMs;
    return this.#role === 'leader' || isRecent;
  }

  /** Whether the candidate's log is at least as up to date as this one. If not, it may be missing committed entries. */
  #isUpToDate({ lastTerm, lastIndex }: VoteRequest): boolean {
    const { log } = this.#journal;
    return lastTerm > log.lastTerm || (lastTerm === log.lastTerm && lastIndex >= log.last);
  }

  #onVoteResponse(from: string, response: VoteResponse, now: MonotonicMs): void {
    if (!response.isGranted) return;
    // Vote requests are sent only after this voter's own vote is synced. A response that arrives before then belongs to
    // an earlier request, as can happen after a restore from a backup.
    const isExpected = response.isPreVote
      ? this.#role === 'pre-candidate' && response.term === this.#term + 1
      : this.#role === 'candidate' && this.#unsavedVotes === 0;
    if (isExpected) this.#countVote(from, now);
  }

  #onCampaign(from: string, _request: CampaignRequest, now: MonotonicMs): void {
    if (this.#role === 'follower' && from === this.#leader && this.#mayLead()) this.#campaign(now, true);
  }

  /** Starts a pre-vote, which checks whether an election would succeed. */
  #startPreVote(now: MonotonicMs): void {
    // A pre-vote changes no state, so retry after a quarter of the timeout. Voters that were recently in contact with
    // the old leader ignore the first attempt.
    this.#electionAt = this.#randomElectionDeadline(now, 4);
    // Wait while this voter's vote is being synced, because nobody can have responded to it yet.
    if (!this.#mayLead() || this.#votedAt !== undefined) return;
    if (this.#role !== 'pre-candidate') this.#preCandidateSince = now;
    this.#setRole('pre-candidate', undefined);
    this.#votes = new Set();
    this.#requestVotes({ term: this.#term + 1, isPreVote: true, isTransfer: false });
    this.#countVote(this.self, now);
  }

  #campaign(now: MonotonicMs, isTransfer: boolean): void {
    this.#votes = new Set();
    this.#voteFor(this.self, this.#term + 1, now);
    this.#electionAt = this.#randomElectionDeadline(now, 2);
    this.#setRole('candidate', undefined);
    this.#requestVotes({ term: this.#term, isPreVote: false, isTransfer });
  }

  #requestVotes(request: Pick<VoteRequest, 'term' | 'isPreVote' | 'isTransfer'>): void {
    const { last: lastIndex, lastTerm, voters } = this.#log;
    for (const { id } of voters) {
      if (id !== this.self) this.#send(id, { kind: 'vote', ...request, lastIndex, lastTerm });
    }
  }

  #countVote(from: string, now: MonotonicMs): void {
    this.#votes.add(from);
    const { voters } = this.#log;
    const granted = voters.filter(({ id }) => this.#votes.has(id)).length;
    if (granted <= voters.length / 2) return;
    if (this.#role === 'pre-candidate') this.#campaign(now, false);
    else this.#becomeLeader(now);
  }

  #becomeLeader(now: MonotonicMs): void {
    invariant(this.#role === 'candidate', 'that only a candidate becomes the leader');
    invariant(this.#vote === this.self && this.#unsavedVotes === 0, 'a synced vote of a new leader for itself');
    this.#role = 'leader';
    this.#leader = this.self;
    this.#leading = new RaftLeader(this.#leaderContext(), emptyBytes, now);
    this.#deps.effects.changed();
    this.#leading.tick(now);
  }

  #leaderContext(): ConstructorParameters<typeof RaftLeader>[0] {
    const journal = this.#journal;
    const getSnapshot = (): RaftSnapshot | undefined => this.#snapshot;
    return {
      self: this.self,
      term: this.#term,
      journal,
      log: journal.log,
      rules: this.#deps.rules,
      effects: this.#deps.effects,
      get snapshot() {
        return getSnapshot();
      },
      send: (to, message) => this.#send(to, message),
      append: (kind, data) => this.#append(kind, data),
      stepDown: (now) => this.#becomeFollower(this.#term, undefined, now),
    };
  }

  /**
   * Records a message from the leader, and resets the election timeout. Returns false for a second leader in the same
   * term, which correct voters never produce.
   */
  #acceptLeader(from: string, now: MonotonicMs): boolean {
    if (this.#role === 'leader' || (this.#leader !== undefined && this.#leader !== from)) {
      this.invalidMessageCount += 1;
      return false;
    }
    if (this.#leader === undefined) this.#becomeFollower(this.#term, from, now);
    this.#leaderSeenAt = now;
    this.#electionAt = this.#randomElectionDeadline(now);
    return true;
  }

  #install(snapshot: RaftSnapshot): void {
    this.#snapshot = snapshot;
    this.#journal.install(snapshot);
  }

  #append(kind: RaftEntry['kind'], data: Uint8Array): number {
    invariant(this.#role === 'leader', 'that only a leader creates entries');
    this.#journal.write([{ term: this.#term, kind, data }]);
    return this.#log.last;
  }

  /** Steps down once this leader's own removal is committed. */
  #leaveIfRemoved(now: MonotonicMs): void {
    if (this.#leading !== undefined && !this.#isVoter() && this.#log.votersIndex <= this.#journal.commit) {
      this.#leading.flush(now);
      this.#becomeFollower(this.#term, undefined, now);
    }
  }

  #becomeFollower(term: number, leader: string | undefined, now: MonotonicMs): void {
    if (term > this.#term) this.#setVote(term, '');
    this.#leading = undefined;
    this.#electionAt = this.#randomElectionDeadline(now);
    this.#setRole('follower', leader);
  }

  #setRole(role: RaftRole, leader: string | undefined): void {
    invariant(this.#leading === undefined, 'that a leader steps down before it takes another role');
    this.#role = role;
    this.#leader = leader;
    this.#following = leader === undefined ? undefined : new RaftFollower(this.#followerContext(leader));
    this.#deps.effects.changed();
  }

  #followerContext(leader: string): FollowerContext {
    return {
      term: this.#term,
      journal: this.#journal,
      send: (message) => this.#send(leader, message),
      install: (snapshot) => this.#install(snapshot),
    };
  }

  #voteFor(candidate: string, term: number, now: MonotonicMs): void {
    this.#votedAt = now;
    this.#setVote(term, candidate);
  }

  /** Persists the term and the vote together. Outgoing messages are held until they are synced. */
  #setVote(term: number, vote: string): void {
    invariant(term >= this.#term, 'a term that never decreases');
    invariant(term > this.#term || this.#vote === '', 'one vote in each term');
    if (term > this.#term) this.#backoff.termBegan(this.commit);
    this.#term = term;
    this.#vote = vote;
    this.#unsavedVotes += 1;
    this.#deps.effects.saveVote({ term, vote });
  }

  #send(to: string, message: RaftMessage): void {
    if (this.#unsavedVotes === 0) this.#deps.effects.send(to, message);
    else if (this.#held.push([to, message]) > heldMax) this.#held.shift();
  }

  #isVoter(): boolean {
    return this.#log.voters.some(({ id }) => id === this.self);
  }

  /**
   * Whether this voter may campaign. One whose removal is uncommitted may, because it could be the only one with that
   * entry.
   */
  #mayLead(): boolean {
    return this.#log.mayStillVote(this.self, this.#journal.commit);
  }

  /**
   * Returns a random election deadline, one to two timeouts from now. The timeout includes the backoff, and is divided
   * by `divisor`.
   */
  #randomElectionDeadline(now: MonotonicMs, divisor = 1): MonotonicMs {
    const baseMs = (this.#deps.rules.electionMs * this.#backoff.factor(this.commit)) / divisor;
    return after(now, baseMs + this.#deps.random.below(Math.max(1, Math.ceil(baseMs))));
  }
}
