import { invariant } from '../../../../base/assert.js';
import { emptyBytes } from '../../../../base/bytes.js';
import { after, type MonotonicMs, toMonotonicMs } from '../../../../base/clock.js';
import type { Random } from '../../../../base/random.js';
import { ElectionPatience } from './election-patience.js';
import type { RaftEffects, RaftRules, RaftSnapshot, StoredVote } from './raft-effects.js';
import type { RaftEntry, Voter } from './raft-entry.js';
import { type FollowerContext, RaftFollower } from './raft-follower.js';
import { RaftJournal } from './raft-journal.js';
import { RaftLeader, type VoterChangeRefusal } from './raft-leader.js';
import type { RaftLog } from './raft-log.js';
import type { CampaignRequest, RaftMessage, VoteAnswer, VoteRequest } from './raft-message.js';

/** What a voter does now. A `pre-candidate` asks whether an election would succeed, and disturbs nobody. */
export type RaftRole = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** What a voter has on its disk when it starts. */
export interface RaftStart {
  readonly vote: StoredVote;
  readonly snapshot: RaftSnapshot | undefined;
  /** The entries behind the snapshot. */
  readonly entries: readonly RaftEntry[];
}

/** What a `RaftMachine` needs. */
export interface RaftDeps {
  /** The id of this voter. */
  readonly self: string;
  readonly rules: RaftRules;
  readonly random: Random;
  readonly effects: RaftEffects;
}

/** Messages that wait for the disk. At the limit the oldest one is dropped, as the network may do too. */
const heldMax = 256;
/** An election gets this many times the sync of the own vote on top: for that sync, for that of another voter, and for two messages between such nodes. */
const syncsPerElection = 4;
/** For this many election times a pre-candidate goes before its equals. After that it may be one that reaches no majority. */
const precedenceElections = 3;

/**
 * One voter of a Raft group (Ongaro and Ousterhout, 2014), with pre-votes, a leader that steps down without a majority, reads that a majority
 * confirms, and changes of the voters one at a time.
 *
 * Nothing is said before it is stored: messages wait while the vote is written, and only stored entries are acknowledged, the leader's own
 * included.
 */
export class RaftMachine {
  /** Messages that no correct voter sends. */
  refused = 0;
  readonly self: string;
  readonly #deps: RaftDeps;
  readonly #journal: RaftJournal;
  readonly #patience = new ElectionPatience();
  #term: number;
  #vote: string;
  #role: RaftRole = 'follower';
  #leader: string | undefined;
  #leaderHeardAt = toMonotonicMs(Number.NEGATIVE_INFINITY);
  #electionAt: MonotonicMs;
  #snapshot: RaftSnapshot | undefined;
  #unsavedVotes = 0;
  /** When this voter last voted, until that vote is stored. */
  #votedAt: MonotonicMs | undefined;
  #preCandidateSince = 0;
  /** Messages that wait until the vote is stored. */
  #held: (readonly [to: string, message: RaftMessage])[] = [];
  #votes = new Set<string>();
  #leading: RaftLeader | undefined;
  #following: RaftFollower | undefined;

  constructor(deps: RaftDeps, { vote, snapshot, entries }: RaftStart, now: MonotonicMs) {
    this.#deps = deps;
    this.self = deps.self;
    this.#term = vote.term;
    this.#vote = vote.vote;
    this.#snapshot = snapshot;
    this.#journal = new RaftJournal(deps.effects, snapshot, entries);
    this.#electionAt = this.#drawElection(now);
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

  /** The id of the leader; `undefined` while none is known. */
  get leader(): string | undefined {
    return this.#leader;
  }

  get commit(): number {
    return this.#journal.commit;
  }

  /** The last entry that is on the disk of this voter. */
  get stored(): number {
    return this.#journal.stored;
  }

  get log(): Pick<RaftLog, 'start' | 'last' | 'bytes' | 'voters' | 'termAt' | 'votersAt' | 'entryAt' | 'votersIndex'> {
    return this.#log;
  }

  /** Only while this voter leads. */
  get progress(): RaftLeader['progress'] | undefined {
    return this.#leading?.progress;
  }

  /** This voter leads, and knows everything that was committed before. */
  get isReady(): boolean {
    return this.#leading?.isReady === true;
  }

  /** The leader is handing over, and takes no proposals. */
  get isTransferring(): boolean {
    return this.#leading?.isTransferring === true;
  }

  /** When `tick` has something to do. */
  get wakeAt(): MonotonicMs {
    return this.#leading?.wakeAt ?? this.#electionAt;
  }

  /** Only while this voter leads. */
  findMajorityHeardAt(now: MonotonicMs): number | undefined {
    return this.#leading?.majorityHeardAt(now);
  }

  /** After a restart: applies the entries that were known to be committed. The only voter waits for no other leader. */
  resume(commit: number, now: MonotonicMs): void {
    this.#journal.commitTo(commit);
    if (this.#log.voters.length === 1) this.#askVoters(now);
  }

  /** `isBeat`: a leader sends its heartbeat now. A driver that says so in each `heartbeatMs` need not wake a leader at `wakeAt`. */
  tick(now: MonotonicMs, isBeat = false): void {
    const { heartbeatMs, electionMs } = this.#deps.rules;
    // This process stood still. What others sent meanwhile is read first.
    if (now - this.wakeAt > electionMs / 2) {
      this.#electionAt = after(now, heartbeatMs);
      this.#leading?.grant(now);
    }
    if (isBeat) this.#leading?.hasten(now);
    if (this.#leading !== undefined) this.#leading.tick(now);
    else if (now >= this.#electionAt) this.#askVoters(now);
  }

  /** The connection of the leader has closed, as when its process ends. If it still leads, the voters that hear it refuse the pre-vote. */
  doubtLeader(now: MonotonicMs): void {
    if (this.#role !== 'follower') return;
    this.#leaderHeardAt = toMonotonicMs(Number.NEGATIVE_INFINITY);
    this.#electionAt = toMonotonicMs(Math.min(this.#electionAt, this.#drawElection(now, 4)));
  }

  /** Sends what the last calls of `propose`, `read` and `receive` have to tell others. Call it once for all work of a turn. */
  flush(now: MonotonicMs): void {
    this.#leading?.flush(now);
    this.#leading?.advance();
  }

  /** Appends a command. Returns its index, or why it was refused; then it was not appended. */
  propose(data: Uint8Array): number | 'not-leader' | 'overloaded' {
    if (this.#leading === undefined || this.#leading.isTransferring) return 'not-leader';
    if (this.#journal.waitingBytes + data.length > this.#deps.rules.waitingBytesMax) return 'overloaded';
    return this.#append('command', data);
  }

  /** Calls `readReady` with the id as soon as a majority has confirmed that this voter leads. Returns false if it does not. */
  read(id: number): boolean {
    this.#leading?.read(id);
    return this.#leading !== undefined;
  }

  /** Hands the leadership to another voter. Returns false if this voter does not lead, or is the only one. */
  transfer(now: MonotonicMs): boolean {
    return this.#leading?.transfer(now) ?? false;
  }

  /** Begins to add a voter: it votes as soon as it has the log. */
  addVoter(voter: Voter, now: MonotonicMs): VoterChangeRefusal | undefined {
    return this.#leading === undefined ? 'not-leader' : this.#leading.addVoter(voter, now);
  }

  removeVoter(id: string, now: MonotonicMs): VoterChangeRefusal | undefined {
    return this.#leading === undefined ? 'not-leader' : this.#leading.removeVoter(id, now);
  }

  /** Makes a voter without entries the first one of a new group. `voters` is the data of its first entry. All others MUST be without entries too. */
  found(voters: Uint8Array, now: MonotonicMs): void {
    if (this.#log.last > 0) return;
    this.#setVote(this.#term + 1, '');
    this.#journal.write([{ term: this.#term, kind: 'voters', data: voters }]);
    this.#campaign(now, false);
  }

  /** A snapshot of this voter's own state is stored. Entries that it contains may go, except some for voters that are a little behind. */
  compact(snapshot: RaftSnapshot, keptEntries: number): void {
    invariant(snapshot.index <= this.commit, 'only committed entries in a snapshot');
    if (snapshot.index <= (this.#snapshot?.index ?? 0)) return;
    this.#snapshot = snapshot;
    this.#log.forget(Math.max(this.#log.start, Math.min(snapshot.index, this.#journal.stored) - keptEntries));
  }

  /** The oldest vote that was given to `saveVote` is stored. */
  voteSaved(now: MonotonicMs): void {
    this.#unsavedVotes -= 1;
    if (this.#unsavedVotes > 0) return;
    this.#extendElection(now);
    const held = this.#held;
    this.#held = [];
    for (const [to, message] of held) this.#deps.effects.send(to, message);
    if (this.#role === 'candidate' && this.#vote === this.self) this.#count(this.self, now);
  }

  /** On busy nodes a sync takes several turns of the event loop, and the next election would end one that is about to succeed. */
  #extendElection(now: MonotonicMs): void {
    const syncMs = Math.min(now - (this.#votedAt ?? now), this.#deps.rules.electionMs);
    this.#votedAt = undefined;
    if (this.#leader === undefined) this.#electionAt = after(this.#electionAt, syncsPerElection * syncMs);
  }

  /** The oldest write, or snapshot, that was given to the driver is stored. */
  written(now: MonotonicMs): void {
    this.#journal.written();
    if (this.#leading !== undefined) {
      this.#leading.advance();
      this.#leaveIfRemoved(now);
    } else this.#following?.acknowledge();
  }

  receive(from: string, message: RaftMessage, now: MonotonicMs): void {
    if (message.kind === 'vote') {
      this.#onVote(from, message, now);
      return;
    }
    const isPreVote = message.kind === 'vote-answer' && message.isPreVote && message.isGranted;
    if (message.term > this.#term && !isPreVote) this.#follow(message.term, undefined, now);
    if (message.term < this.#term) this.#answerOld(from, message);
    else this.#onMessage(from, message, now);
  }

  #onMessage(from: string, message: Exclude<RaftMessage, VoteRequest>, now: MonotonicMs): void {
    switch (message.kind) {
      case 'vote-answer':
        this.#onVoteAnswer(from, message, now);
        return;
      case 'append':
        if (this.#hearLeader(from, now) && this.#following?.onAppend(message) === false) this.refused += 1;
        return;
      case 'snapshot':
        if (this.#hearLeader(from, now)) this.#following?.onSnapshot(message);
        return;
      case 'append-answer':
        this.#leading?.onAppendAnswer(from, message, now);
        this.#leaveIfRemoved(now);
        return;
      case 'snapshot-answer':
        this.#leading?.onSnapshotAnswer(from, message, now);
        return;
      case 'campaign':
        this.#onCampaign(from, message, now);
    }
  }

  /** A leader of an earlier term learns of the later one. */
  #answerOld(from: string, message: RaftMessage): void {
    if (message.kind !== 'append' && message.kind !== 'snapshot') return;
    const { round } = message;
    this.#send(from, { kind: 'append-answer', term: this.#term, isMatch: false, index: 0, previousIndex: 0, round });
  }

  #onVote(from: string, request: VoteRequest, now: MonotonicMs): void {
    const { isPreVote, isTransfer } = request;
    // A voter that was partitioned must not end a leadership that works.
    if (this.#hearsLeader(now) && !isTransfer && request.term > this.#term) return;
    if (isPreVote) return this.#onPreVote(from, request, now);
    if (request.term > this.#term) this.#follow(request.term, undefined, now);
    const isFree = this.#vote === from || (this.#vote === '' && this.#leader === undefined);
    const isGranted = request.term === this.#term && isFree && this.#isAsGood(request);
    if (isGranted) {
      if (this.#vote !== from) this.#voteFor(from, this.#term, now);
      this.#electionAt = this.#drawElection(now);
    }
    this.#send(from, { kind: 'vote-answer', term: this.#term, isPreVote, isGranted });
  }

  #onPreVote(from: string, request: VoteRequest, now: MonotonicMs): void {
    // The earlier request of this voter may have come while the others still heard the leader.
    if (this.#goesBefore(from, request, now)) {
      return this.#requestVotes({ term: request.term, isPreVote: true, isTransfer: false });
    }
    const isGranted = request.term > this.#term && this.#isAsGood(request);
    const term = isGranted ? request.term : this.#term;
    this.#send(from, { kind: 'vote-answer', term, isPreVote: true, isGranted });
  }

  /** Two pre-candidates with equal logs would grant each other and split the vote. Random timeouts prevent that only while messages are fast. */
  #goesBefore(from: string, { term, lastTerm, lastIndex }: VoteRequest, now: MonotonicMs): boolean {
    const isEqual = term === this.#term + 1 && lastTerm === this.#log.lastTerm && lastIndex === this.#log.last;
    const isEarly = now - this.#preCandidateSince < precedenceElections * this.#deps.rules.electionMs;
    return this.#role === 'pre-candidate' && isEqual && isEarly && this.self < from;
  }

  #hearsLeader(now: MonotonicMs): boolean {
    const heard = this.#leader !== undefined && now - this.#leaderHeardAt < this.#deps.rules.electionMs;
    return this.#role === 'leader' || heard;
  }

  /** A voter that lacks something of this log may lack something that is committed. */
  #isAsGood({ lastTerm, lastIndex }: VoteRequest): boolean {
    const { log } = this.#journal;
    return lastTerm > log.lastTerm || (lastTerm === log.lastTerm && lastIndex >= log.last);
  }

  #onVoteAnswer(from: string, answer: VoteAnswer, now: MonotonicMs): void {
    if (!answer.isGranted) return;
    // No request has left while the vote is written, so an answer then belongs to another one, as after a restore.
    const isWanted = answer.isPreVote
      ? this.#role === 'pre-candidate' && answer.term === this.#term + 1
      : this.#role === 'candidate' && this.#unsavedVotes === 0;
    if (isWanted) this.#count(from, now);
  }

  #onCampaign(from: string, _request: CampaignRequest, now: MonotonicMs): void {
    if (this.#role === 'follower' && from === this.#leader && this.#mayLead()) this.#campaign(now, true);
  }

  /** Asks whether an election would succeed. */
  #askVoters(now: MonotonicMs): void {
    // A pre-vote disturbs nobody, so it may come again soon. A voter that just heard the old leader refuses the first one.
    this.#electionAt = this.#drawElection(now, 4);
    // Nobody can have answered a vote that is not stored yet.
    if (!this.#mayLead() || this.#votedAt !== undefined) return;
    if (this.#role !== 'pre-candidate') this.#preCandidateSince = now;
    this.#change('pre-candidate', undefined);
    this.#votes = new Set();
    this.#requestVotes({ term: this.#term + 1, isPreVote: true, isTransfer: false });
    this.#count(this.self, now);
  }

  #campaign(now: MonotonicMs, isTransfer: boolean): void {
    this.#votes = new Set();
    this.#voteFor(this.self, this.#term + 1, now);
    this.#electionAt = this.#drawElection(now, 2);
    this.#change('candidate', undefined);
    this.#requestVotes({ term: this.#term, isPreVote: false, isTransfer });
  }

  #requestVotes(request: Pick<VoteRequest, 'term' | 'isPreVote' | 'isTransfer'>): void {
    const { last: lastIndex, lastTerm, voters } = this.#log;
    for (const { id } of voters) {
      if (id !== this.self) this.#send(id, { kind: 'vote', ...request, lastIndex, lastTerm });
    }
  }

  #count(from: string, now: MonotonicMs): void {
    this.#votes.add(from);
    const { voters } = this.#log;
    const granted = voters.filter(({ id }) => this.#votes.has(id)).length;
    if (granted <= voters.length / 2) return;
    if (this.#role === 'pre-candidate') this.#campaign(now, false);
    else this.#lead(now);
  }

  #lead(now: MonotonicMs): void {
    invariant(this.#role === 'candidate', 'that only a candidate becomes the leader');
    invariant(this.#vote === this.self && this.#unsavedVotes === 0, 'a synced vote of a new leader for itself');
    this.#role = 'leader';
    this.#leader = this.self;
    this.#leading = new RaftLeader(this.#context(), emptyBytes, now);
    this.#deps.effects.changed();
    this.#leading.tick(now);
  }

  #context(): ConstructorParameters<typeof RaftLeader>[0] {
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
      stepDown: (now) => this.#follow(this.#term, undefined, now),
    };
  }

  /** Returns false for a message of a second leader in one term, which no correct voter sends. */
  #hearLeader(from: string, now: MonotonicMs): boolean {
    if (this.#role === 'leader' || (this.#leader !== undefined && this.#leader !== from)) {
      this.refused += 1;
      return false;
    }
    if (this.#leader === undefined) this.#follow(this.#term, from, now);
    this.#leaderHeardAt = now;
    this.#electionAt = this.#drawElection(now);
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

  /** A leader that was removed leads until that is committed. */
  #leaveIfRemoved(now: MonotonicMs): void {
    if (this.#leading !== undefined && !this.#isVoter() && this.#log.votersIndex <= this.#journal.commit) {
      this.#leading.flush(now);
      this.#follow(this.#term, undefined, now);
    }
  }

  #follow(term: number, leader: string | undefined, now: MonotonicMs): void {
    if (term > this.#term) this.#setVote(term, '');
    this.#leading = undefined;
    this.#electionAt = this.#drawElection(now);
    this.#change('follower', leader);
  }

  #change(role: RaftRole, leader: string | undefined): void {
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

  /** Term and vote are stored together, and nothing is sent before they are. */
  #setVote(term: number, vote: string): void {
    invariant(term >= this.#term, 'a term that never decreases');
    invariant(term > this.#term || this.#vote === '', 'one vote in each term');
    if (term > this.#term) this.#patience.termBegan(this.commit);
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

  /** A voter whose removal is not committed may be the only one that has it, and then it must lead once more. */
  #mayLead(): boolean {
    return this.#log.mayStillVote(this.self, this.#journal.commit);
  }

  /** A time of one to two election times, or of a part of them. */
  #drawElection(now: MonotonicMs, divisor = 1): MonotonicMs {
    const baseMs = (this.#deps.rules.electionMs * this.#patience.factor(this.commit)) / divisor;
    return after(now, baseMs + this.#deps.random.below(Math.max(1, Math.ceil(baseMs))));
  }
}
