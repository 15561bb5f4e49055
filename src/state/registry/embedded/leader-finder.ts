import type { Clock } from '../../../base/clock.ts';
import { type VoterResponse, decodeResponses, type VoterStatus } from '../machine/responses.ts';
import { encodeQueries } from '../machine/requests.ts';
import type { Channel, DialChannel } from './channel.ts';

export interface FinderDeps {
  readonly clock: Clock;
  readonly dial: DialChannel;
  /** The voter addresses that are known from the options and from other members. */
  readonly voters: () => readonly string[];
}

export interface FinderListener {
  responded(response: Exclude<VoterResponse, { type: 'status' }>): void;
  /** The leader has changed or was lost. Requests sent to the old leader will get no response. */
  leaderChanged(): void;
}

/** An open channel to one voter address. */
interface VoterConnection {
  readonly address: string;
  readonly channel: Channel;
  status?: VoterStatus;
  /** The reason that this voter has reported for not voting, such as a full disk. */
  notVotingReason?: string | undefined;
  /** When the last status query was sent. */
  queriedAt: number;
  /** When the pending status query was sent. Any message from the voter resets it to `undefined`. */
  silentSince: number | undefined;
}

/**
 * Interval between status queries to the leader. An idle client ticks every 250 ms, so this is a little under two
 * ticks, and every second tick sends a query despite timer jitter.
 */
const pingMs = 400;
/** If the leader has not responded for this long, the other voters are queried too. */
const suspectMs = 400;
/** A channel that is silent for this long is closed and dialed again. */
const redialMs = 5000;
/** How long calls wait for a leader: the longest election timeout, plus some time for the vote. */
const electionMsMax = 2200;
/**
 * How long calls wait for a leader while a majority of the voters responds. A busy machine needs seconds for a
 * handover. Voters that take longer to elect a leader cannot reach each other, or are too slow to serve.
 */
const slowElectionMsMax = 10_000;
const statusQuery = encodeQueries([{ type: 'status', id: 0, subject: '', revision: 0 }]);

/**
 * Finds the Raft leader among the *voters*, the nodes that keep the embedded registry, and maintains a client's channel
 * to it. `VoterCalls` drives it through `tick`.
 *
 * While the leader responds, it is pinged and all other channels are closed. While there is no leader, or it is silent,
 * every known address is sent status queries. A voter is adopted when it reports that it leads, in a higher term than
 * the current leader if there is one. The leader is dropped when it reports another role or term, when its channel
 * closes, or after `redialMs` of silence. Each change is reported through `leaderChanged`.
 *
 * A search becomes overdue after `electionMsMax`. It is then an outage, unless a majority responds, which extends the
 * wait to `slowElectionMsMax`.
 */
export class LeaderFinder {
  readonly #deps: FinderDeps;
  readonly #listener: FinderListener;
  readonly #contacts = new Map<string, VoterConnection>();
  #leader: VoterConnection | undefined;
  /** The status with the newest voter list: that of a leader, or else the one with the highest commit index. */
  #newestStatus: VoterStatus | undefined;
  /**
   * When the search for a leader began, or `undefined` while the leader responds. For this client's first search it is
   * set to a time in the future, which delays the timeouts while the voters may still be starting.
   */
  #searchingSince: number | undefined;

  constructor(deps: FinderDeps, listener: FinderListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  get leader(): Channel | undefined {
    return this.#leader?.channel;
  }

  /** A log index that is known to be committed. */
  get index(): number {
    return this.#newestStatus?.index ?? 0;
  }

  get addresses(): readonly string[] {
    return [...new Set([...(this.#newestStatus?.voters ?? []), ...this.#deps.voters()])];
  }

  /** The errors reported by voters that are running but cannot vote. */
  get voterErrors(): readonly string[] {
    return [...this.#contacts.values()].flatMap(({ notVotingReason }) => notVotingReason ?? []);
  }

  get isSearching(): boolean {
    return this.#searchingSince !== undefined;
  }

  /** Whether no leader has responded for longer than an election normally takes. */
  get isOverdue(): boolean {
    return this.#searchMs >= electionMsMax;
  }

  /** Whether a leader is unlikely to appear soon, so that calls should fail immediately. */
  get isOutage(): boolean {
    return this.isOverdue && (this.#searchMs >= slowElectionMsMax || !this.reachesMajority);
  }

  get #searchMs(): number {
    return this.#searchingSince === undefined ? 0 : this.#deps.clock.now() - this.#searchingSince;
  }

  /** Whether a majority of the voters responds. It counts ids, because a voter may have several addresses. */
  get reachesMajority(): boolean {
    const responding = new Set<string>();
    for (const contact of this.#contacts.values()) {
      const { status } = contact;
      // A `client` or `standby` node responds to status queries, but does not vote.
      if (status === undefined || status.role === 'client' || status.role === 'standby') continue;
      if (this.#silentMs(contact) < electionMsMax) responding.add(status.voter);
    }
    return responding.size > (this.#newestStatus?.voters.length ?? Infinity) / 2;
  }

  /** Returns the channel for stale reads: that of the responsive voter with the highest commit index. */
  findChannelForStaleReads(): Channel | undefined {
    let best: VoterConnection | undefined;
    for (const contact of this.#contacts.values()) {
      if (this.#silentMs(contact) < suspectMs && (contact.status?.index ?? 0) > (best?.status?.index ?? 0)) {
        best = contact;
      }
    }
    return best?.channel;
  }

  /**
   * Runs the timeouts and sends status queries. `lateMs` is how long this process was stalled, which does not count
   * against the voters.
   */
  tick(lateMs: number): void {
    const now = this.#deps.clock.now();
    // Exclude the stall from the search time, unless the search was already overdue before it.
    if (this.#searchingSince !== undefined && now - lateMs - this.#searchingSince < electionMsMax) {
      this.#searchingSince += lateMs;
    }
    for (const contact of this.#contacts.values()) {
      if (contact.silentSince !== undefined) contact.silentSince = Math.min(now, contact.silentSince + lateMs);
      if (this.#silentMs(contact) >= redialMs) this.#drop(contact);
    }
    this.#pollVoters(now);
  }

  #pollVoters(now: number): void {
    const leader = this.#leader;
    if (leader !== undefined && this.#silentMs(leader) < suspectMs) {
      if (now - leader.queriedAt >= pingMs) this.#queryStatus(leader);
      for (const contact of this.#contacts.values()) if (contact !== leader) this.#drop(contact);
      return;
    }
    for (const address of this.addresses) {
      // If a silent leader is known, the search counts from its unanswered query. If there has never been one, the
      // start is put in the future, because the voters may also be starting.
      this.#searchingSince ??= leader?.silentSince ?? now + electionMsMax;
      this.#queryStatus(this.#contacts.get(address) ?? this.#dial(address));
    }
  }

  close(): void {
    for (const { channel } of this.#contacts.values()) channel.close();
    this.#contacts.clear();
    this.#leader = undefined;
  }

  #silentMs({ silentSince }: VoterConnection): number {
    return silentSince === undefined ? 0 : this.#deps.clock.now() - silentSince;
  }

  #queryStatus(contact: VoterConnection): void {
    if (contact.silentSince !== undefined) return;
    contact.queriedAt = this.#deps.clock.now();
    contact.silentSince = contact.queriedAt;
    contact.channel.send(statusQuery);
  }

  #dial(address: string): VoterConnection {
    const channel = this.#deps.dial(address, {
      message: (bytes) => this.#onMessage(contact, bytes),
      closed: () => this.#drop(contact),
    });
    const contact: VoterConnection = { address, channel, queriedAt: 0, silentSince: undefined };
    this.#contacts.set(address, contact);
    return contact;
  }

  #onMessage(contact: VoterConnection, bytes: Uint8Array): void {
    const responses = decodeResponses(bytes);
    if (responses === undefined) this.#drop(contact);
    contact.silentSince = undefined;
    for (const response of responses ?? []) {
      if (this.#contacts.get(contact.address) !== contact) return;
      if (response.type === 'status') this.#onStatus(contact, response.status);
      // Status queries have id 0, so this error says why the voter cannot vote.
      else if (response.type === 'error' && response.id === 0) contact.notVotingReason = response.message;
      else this.#listener.responded(response);
    }
    if (contact === this.#leader) this.#searchingSince = undefined;
  }

  #onStatus(contact: VoterConnection, status: VoterStatus): void {
    const oldLeader = this.#leader;
    // Without a leader, -1 lets any term win.
    const oldTerm = oldLeader?.status?.term ?? -1;
    const isLeader = status.role === 'leader';
    contact.status = status;
    contact.notVotingReason = undefined;
    if (isLeader || status.index > this.index) this.#newestStatus = status;
    if (contact === oldLeader) {
      if (!isLeader || status.term !== oldTerm) this.#drop(contact, status.isolatedMs);
    } else if (isLeader && status.term > oldTerm) {
      if (oldLeader !== undefined) this.#drop(oldLeader);
      this.#leader = contact;
      this.#searchingSince = undefined;
      this.#listener.leaderChanged();
    }
  }

  /**
   * Closes a channel. If it is the leader's, a search begins. `isolatedMs` is how long that leader reported to have
   * been without a majority, and counts as search time already spent.
   */
  #drop(contact: VoterConnection, isolatedMs = 0): void {
    contact.channel.close();
    this.#contacts.delete(contact.address);
    if (contact !== this.#leader) return;
    this.#leader = undefined;
    this.#searchingSince ??= this.#deps.clock.now() - isolatedMs;
    this.#listener.leaderChanged();
  }
}
