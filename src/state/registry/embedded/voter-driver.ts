import { must } from '../../../base/assert.ts';
import { after, type CancelTimer, type MonotonicMs } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { atGrid, nextOnGrid } from '../../../base/time/grid.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { Concern } from '../../../host/node-health.ts';
import type { LogScrubber } from '../../../io/storage/log-scrubber.ts';
import { defaultRaftRules, type RaftEffects } from '../machine/raft/raft-effects.ts';
import { type Voter, votersToBytes } from '../machine/raft/raft-entry.ts';
import { RaftMachine } from '../machine/raft/raft-machine.ts';
import type { VoterStatus } from '../machine/responses.ts';
import { ReplicatedState } from '../machine/replicated-state.ts';
import { type CommandBatch, decodeCommands, type Query } from '../machine/requests.ts';
import type { Caller } from './caller.ts';
import type { Channel } from './channel.ts';
import { LeaderService } from './leader-service.ts';
import type { OpenedVoter } from './open-voter.ts';
import { findVoterWarnings } from './voter-warnings.ts';
import type { VoterDeps } from './voter-deps.ts';
import type { VoterDisk } from './voter-disk.ts';
import { decodePeerMessage, VoterPeers } from './voter-peers.ts';
import { commitRecord, entryRecord, type VoterData, voteRecord } from './voter-records.ts';

/**
 * Minimum interval between two writes of the commit index and the *mark*, a record of the log's length by which a
 * restart detects truncation.
 */
const markIntervalMs = 1000;
/** Memory that an entry uses in addition to its data. */
const entryOverheadBytes = 256;
/**
 * With this many checkpoints waiting for the disk, a voter ignores Raft messages. Otherwise a hung disk would fill the
 * memory.
 */
const pendingCheckpointsMax = 3;
/** A leader hands over if its disk has synced nothing for this long, while the other voters have. */
const hangingMs = 2000;
const { heartbeatMs, electionMs } = defaultRaftRules;

export interface VoterListener {
  /** This voter has started or stopped serving clients, or the voter list has changed. */
  changed(): void;
  /** This voter has stopped after an error. It can only be replaced by a new one that is opened from the disk. */
  failed(error: ClusterError): void;
}

/**
 * Runs one voter, which is a node that keeps the embedded registry by Raft. It connects the pure `RaftMachine` and the
 * `ReplicatedState` to the disk, the timers and the channels to other voters. `RegistryServer` creates it, and passes
 * it Raft messages and client requests.
 *
 * Clients are served only while `#service` exists. It is created when this voter leads and has committed its whole log,
 * and discarded when leadership ends or a transfer begins. Messages, ticks and completed writes reach the machine
 * through `#runStep`, and are followed by a flush, in which the machine writes and sends what it has collected. A
 * leader defers the flush to the end of the event-loop turn, to batch its work.
 *
 * Any failed write or exception stops the driver for good. It can no longer know what is on its disk, so it must send
 * no more messages.
 */
export class VoterDriver {
  readonly machine: RaftMachine;
  state: ReplicatedState;
  readonly #deps: VoterDeps;
  readonly #disk: VoterDisk;
  readonly #scrubber: LogScrubber | undefined;
  readonly #peers: VoterPeers;
  readonly #listener: VoterListener;
  /** This voter's id, the id of the registry that it belongs to (`group`), and its current term and vote. */
  readonly #identityAndVote: Pick<VoterData, 'id' | 'group' | 'vote'>;
  #service: LeaderService | undefined;
  #readId = 0;
  /** When this voter, as leader, was last in contact with a majority. */
  #majorityAt = 0;
  /** Estimated memory of the entries applied since the last checkpoint. It triggers the next snapshot. */
  #bytesSinceCheckpoint = 0;
  /**
   * Number of checkpoints that are not yet synced. A checkpoint is the voter's whole state on disk, and replaces the
   * records before it.
   */
  #pendingCheckpoints = 0;
  /** The commit index and number of voters at the last `#storeMark`, and its time. */
  #lastMark = { commit: 0, voters: 0, at: -Infinity };
  /**
   * Detects a hung disk. `stored` is the last synced log index at the last tick (`at`), and `waitedMs` how long it has
   * not advanced although later entries are committed.
   */
  #diskLag = { stored: 0, waitedMs: 0, at: 0 };
  /** The voter list of which the listener was last notified. */
  #voters: readonly Voter[] = [];
  #cancelTimer: CancelTimer | undefined;
  #isFlushDue = false;
  #isStopped = false;

  constructor(deps: VoterDeps, { data, disk }: OpenedVoter, listener: VoterListener) {
    const { id, group, vote, snapshot } = data;
    const { random, clock, logger } = deps;
    this.#deps = deps;
    this.#disk = disk;
    this.#listener = listener;
    this.#identityAndVote = { id, group, vote };
    this.#peers = new VoterPeers(deps, (bytes, channel) => void this.receive(bytes, channel));
    this.state = snapshot === undefined ? new ReplicatedState() : ReplicatedState.fromSnapshot(snapshot.data);
    this.machine = new RaftMachine(
      { self: id, rules: defaultRaftRules, random, effects: this.#effects() },
      data,
      clock.now(),
    );
    this.machine.resume(data.commit, clock.now());
    this.#setTimer();
    // A corrupt log is rewritten from memory, which has all data. If that fails, this voter stops and reports it.
    this.#scrubber = disk.startCheck?.({ clock, logger, rewrite: () => this.eraseHistory() });
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get status(): VoterStatus {
    const { term, commit: index, log } = this.machine;
    const { id: voter, group } = this.#identityAndVote;
    const voters = [...new Set(log.voters.map(({ address }) => address))];
    const isolatedMs = Math.max(0, Math.round(this.#deps.clock.now() - this.#majorityAt - heartbeatMs));
    return { role: this.#role(), node: this.#deps.nodeName, voter, group, term, index, isolatedMs, voters };
  }

  /**
   * Returns warnings for voters that do not respond or cannot be dialed. A follower returns none, because it is in
   * contact only with its leader.
   */
  findWarnings(): readonly Concern[] {
    const role = this.#role();
    if (this.#isStopped || (role !== 'leader' && role !== 'candidate')) return [];
    return findVoterWarnings(this.machine.log.voters, (id) => this.#peers.reachabilityOf(id));
  }

  /** Bootstraps a new registry. All voters MUST be empty. */
  bootstrap(voters: readonly Voter[]): void {
    if (this.#isStopped || this.machine.log.last > 0) return;
    this.#identityAndVote.group = this.#identityAndVote.id;
    this.machine.bootstrap(votersToBytes(voters), this.#deps.clock.now());
    this.#flushLater();
  }

  /** Handles a message from another voter. Returns false if it is malformed. */
  receive(bytes: Uint8Array, channel: Channel): boolean {
    const decoded = decodePeerMessage(bytes);
    if (decoded === undefined) return false;
    const { group, envelope } = decoded;
    if (
      this.#isStopped ||
      envelope.to !== this.#identityAndVote.id ||
      this.#pendingCheckpoints >= pendingCheckpointsMax
    ) {
      return true;
    }
    // A voter with an empty log joins the registry of the first voter that contacts it with a higher term.
    if (this.machine.log.last === 0 && envelope.message.term > this.machine.term) this.#identityAndVote.group = group;
    if (group !== this.#identityAndVote.group) return true;
    this.#peers.received(envelope, channel);
    this.#runStep(() => this.machine.receive(envelope.from, envelope.message, this.#deps.clock.now()));
    return true;
  }

  /** Handles the close of an incoming channel. If the leader was using it, an election starts sooner. */
  closed(channel: Channel): void {
    const { leader } = this.machine;
    if (this.#isStopped || leader === undefined || !this.#peers.sendsRequestsOn(leader, channel)) return;
    this.machine.suspectLeader(this.#deps.clock.now());
  }

  /** Proposes a batch of commands. Returns false if this voter is not serving as leader. */
  propose(caller: Caller, batch: CommandBatch, bytes: Uint8Array): boolean {
    this.#service?.propose(caller, batch, bytes);
    this.#flushLater();
    return this.#service !== undefined;
  }

  /** Starts a linearizable read. Returns false if this voter is not serving as leader. */
  read(caller: Caller, queries: readonly Query[]): boolean {
    this.#readId += 1;
    this.#service?.read(this.#readId, caller, queries);
    this.#flushLater();
    return this.#service !== undefined;
  }

  /**
   * Transfers leadership to another voter, so that a planned stop does not cost an election timeout. Waits at most that
   * long.
   */
  async handOver(): Promise<void> {
    const { clock } = this.#deps;
    const { machine } = this;
    const deadline = clock.now() + electionMs;
    if (!this.#isStopped && machine.transfer(clock.now())) {
      this.#flush();
      // Stay up until there is a new leader, because it may need this voter's vote.
      while ((machine.leader ?? machine.self) === machine.self && clock.now() < deadline) {
        await sleep(clock, 5);
      }
    }
  }

  async stop(): Promise<void> {
    await this.handOver();
    const marking = this.#isStopped ? undefined : this.#storeMark();
    this.#halt();
    await marking;
    await this.#disk.close();
  }

  #role(): VoterStatus['role'] {
    const { log, self, leader } = this.machine;
    if (this.#service !== undefined) return 'leader';
    if (this.#isStopped || !log.voters.some(({ id }) => id === self)) return 'standby';
    return (leader ?? self) === self ? 'candidate' : 'follower';
  }

  /** Replaces the log with a snapshot, so that no overwritten or deleted value remains on the disk. */
  async eraseHistory(): Promise<void> {
    if (this.#isStopped) throw new ClusterError('unavailable', 'this voter of the registry has stopped');
    const { commit, log } = this.machine;
    // With nothing committed there is no state for a snapshot, so only the entries are rewritten.
    if (commit > 0) return this.#compact(true);
    const entries = Array.from({ length: log.last }, (_, offset) => log.entryAt(offset + 1));
    return this.#checkpoint({ snapshot: undefined, entries }, true);
  }

  #effects(): RaftEffects {
    const { clock } = this.#deps;
    const written = (): void => this.machine.written(clock.now());
    return {
      saveVote: (vote) => {
        this.#identityAndVote.vote = vote;
        this.#whenStored(this.#disk.append([voteRecord(this.#identityAndVote)]), () =>
          this.machine.voteSaved(clock.now()),
        );
      },
      write: (from, entries) => {
        this.#whenStored(this.#disk.append(entries.map((entry, offset) => entryRecord(from + offset, entry))), written);
      },
      install: (snapshot) => {
        this.state = ReplicatedState.fromSnapshot(snapshot.data);
        void this.#checkpoint({ snapshot, entries: [] }, false, written);
      },
      send: (to, message) => {
        const voter = this.machine.log.voters.find(({ id }) => id === to);
        const address = voter?.address ?? this.#service?.changes.newcomers.get(to);
        this.#peers.send(address, {
          group: this.#identityAndVote.group,
          envelope: { from: this.#identityAndVote.id, to, message },
        });
      },
      apply: (index, { kind, data }) => {
        this.#bytesSinceCheckpoint += data.length + entryOverheadBytes;
        if (kind !== 'command' || this.#service?.apply(index) === true) return;
        const batch = decodeCommands(data);
        if (batch === undefined) throw new ClusterError('damaged', `entry ${index} of the registry cannot be read`);
        this.state.apply(index, batch);
      },
      readReady: (id) => this.#service?.readReady(id),
      changed: () => this.#endService(),
    };
  }

  #whenStored(storing: Promise<void>, step?: () => void): void {
    storing.then(
      () => this.#runStep(step),
      (error: unknown) => this.#fail(error),
    );
  }

  /** Runs a step and flushes. If it throws, the voter stops, because its state may be inconsistent. */
  #runStep(step: (() => void) | undefined): void {
    if (this.#isStopped) return;
    try {
      step?.();
      // Only a leader batches its work until the end of the turn.
      if (this.machine.role === 'leader') this.#flushLater();
      else this.#flush();
    } catch (error) {
      this.#fail(error);
    }
  }

  #flushLater(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#deps.clock.afterTurn(() => {
      this.#runStep(() => this.#flush());
      this.#isFlushDue = false;
    });
  }

  #flush(): void {
    const { clock, logger, snapshotBytes } = this.#deps;
    const { machine, state } = this;
    machine.flush(clock.now());
    if (!machine.isReady || machine.isTransferring) this.#endService();
    else if (this.#service === undefined && machine.commit === machine.log.last) {
      // Serve only when the whole log is committed. After a failed leadership transfer, the log may end with an
      // uncommitted entry that closes an expired session. A new service would not know that, and could confirm a
      // renewal of the session, whose client would then rely on locks that it is about to lose.
      this.#service = new LeaderService(this.#deps, machine, state, this.#identityAndVote.group);
      this.#majorityAt = clock.now();
      logger.info('this node leads the registry', { term: machine.term });
      this.#listener.changed();
    }
    if (machine.log.voters !== this.#voters) {
      this.#voters = machine.log.voters;
      this.#listener.changed();
    }
    // A larger state is snapshotted less often, so the amortized cost per write stays constant.
    if (this.#bytesSinceCheckpoint > Math.max(snapshotBytes, state.store.bytes)) void this.#compact();
  }

  /**
   * Schedules the next tick, normally at the next multiple of the heartbeat interval on the wall clock (`atGrid`), so
   * that it shares a wake-up with other periodic work. An election timeout that expires earlier gets its own timer.
   * Rounding it to such a multiple would undo its randomness, and all voters would start their elections together.
   */
  #setTimer(): void {
    const { clock } = this.#deps;
    const { role, wakeAt } = this.machine;
    const tick = (): void => this.#runStep(() => this.#tick());
    this.#cancelTimer =
      role === 'leader' || wakeAt > nextOnGrid(clock, heartbeatMs)
        ? atGrid(clock, heartbeatMs, tick)
        : clock.setTimer(after(clock.now(), Math.max(1, wakeAt - clock.now())), tick);
  }

  #tick(): void {
    const now = this.#deps.clock.now();
    const { machine } = this;
    this.#majorityAt = machine.findMajoritySeenAt(now) ?? this.#majorityAt;
    // `true` makes a leader send its heartbeat in this tick.
    machine.tick(now, true);
    this.#service?.tick();
    this.#handOverIfHanging(now);
    if (machine.isLeaderLate(now)) this.#dialOtherFollowers();
    // Clients must be able to dial the leader. A voter whose address does not lead to it can still win an election over
    // the connections that it dialed itself, for example if only it has the whole log. It then passes the leadership
    // on.
    if (this.#service !== undefined && this.#peers.isUndialed) machine.transfer(now);
    if (machine.isTransferring) this.#endService();
    const { commit, voters, at } = this.#lastMark;
    if (voters !== machine.log.voters.length || (commit < machine.commit && now - at >= markIntervalMs)) {
      void this.#storeMark();
    }
    this.#setTimer();
  }

  /**
   * Followers have no channels to each other. A handshake takes about ten turns of the event loop, which on busy nodes
   * would make the election outlast the sessions, so it runs while the election timeout elapses.
   */
  #dialOtherFollowers(): void {
    const { self, leader, log } = this.machine;
    for (const { id, address } of log.voters) if (id !== self && id !== leader) this.#peers.dial(address);
  }

  /**
   * Transfers leadership if this leader's disk hangs. The other voters can commit without it, but then one more slow
   * disk would stall the registry.
   */
  #handOverIfHanging(now: MonotonicMs): void {
    const { stored, commit, role, isTransferring } = this.machine;
    const isWaiting = stored < commit && stored === this.#diskLag.stored && role === 'leader' && !isTransferring;
    // A blocked process cannot see its writes complete, so a long pause counts as only one tick.
    const waitedMs = isWaiting ? this.#diskLag.waitedMs + Math.min(now - this.#diskLag.at, heartbeatMs) : 0;
    this.#diskLag = { stored, waitedMs, at: now };
    if (waitedMs >= hangingMs && this.machine.transfer(now)) {
      this.#deps.logger.warn('the disk of this node hangs, so another voter leads the registry: check the disk');
    }
  }

  /**
   * Stores the commit index, and then the length of the log (the `LogMark`), by which a restart detects a truncated
   * log.
   */
  async #storeMark(): Promise<void> {
    const { commit, log } = this.machine;
    const { clock, logger } = this.#deps;
    const voters = log.voters.length;
    this.#lastMark = { commit, voters, at: clock.now() };
    const appending = this.#disk.append([commitRecord(commit)]);
    this.#whenStored(appending);
    // A failure is harmless: the previous mark is still valid, and the next one follows soon.
    await appending
      .then(() => this.#disk.mark(voters))
      .catch((error: unknown) => logger.debug('the length of the log of the registry was not noted', { error }));
  }

  /**
   * Replaces the committed entries with a snapshot. With `erasesOldRecords`, none of them remains in the log or on the
   * disk.
   */
  #compact(erasesOldRecords = false): Promise<void> {
    const { commit: index, log } = this.machine;
    const term = must(log.termAt(index), 'the term of a committed entry');
    const snapshot = { index, term, voters: log.votersAt(index), data: this.state.toSnapshot() };
    const entries = Array.from({ length: log.last - index }, (_, offset) => log.entryAt(index + 1 + offset));
    const storing = this.#checkpoint({ snapshot, entries }, erasesOldRecords);
    // Retain a quarter of the entries for followers that are slightly behind.
    this.machine.compact(snapshot, erasesOldRecords ? 0 : Math.floor((index - log.start) / 4));
    return storing;
  }

  /** Writes a checkpoint. A failure stops this voter, so the caller may ignore the result. */
  #checkpoint(
    { snapshot, entries }: Pick<VoterData, 'snapshot' | 'entries'>,
    erasesOldRecords: boolean,
    step?: () => void,
  ): Promise<void> {
    this.#bytesSinceCheckpoint = 0;
    this.#pendingCheckpoints += 1;
    if (this.#pendingCheckpoints === pendingCheckpointsMax) {
      this.#deps.logger.warn('this node does not vote in the registry until its disk has caught up: check the disk');
    }
    const storing = this.#disk.checkpoint(
      { ...this.#identityAndVote, snapshot, entries, commit: snapshot?.index ?? 0 },
      erasesOldRecords,
    );
    this.#whenStored(storing, () => {
      this.#pendingCheckpoints -= 1;
      step?.();
    });
    return storing;
  }

  #endService(): void {
    if (this.#service === undefined) return;
    this.#service = undefined;
    this.#listener.changed();
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    this.#halt();
    this.#listener.failed(ClusterError.from(error, 'internal'));
  }

  #halt(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
    this.#scrubber?.stop();
    this.#peers.close();
    this.#endService();
  }
}
