import type { Clock } from '../../../base/clock.js';
import { type Answer, decodeAnswers, type VoterStatus } from '../machine/answers.js';
import { encodeQueries } from '../machine/requests.js';
import type { Channel, DialChannel } from './channel.js';

/** What a client needs to reach the voters. */
export interface FinderDeps {
  readonly clock: Clock;
  readonly dial: DialChannel;
  /** The addresses of the voters, as far as options and members name them. */
  readonly voters: () => readonly string[];
}

/** What a `LeaderFinder` reports. */
export interface FinderListener {
  answered(answer: Exclude<Answer, { type: 'status' }>): void;
  /** There is another leader, or none. What was sent to the old one gets no answer. */
  leaderChanged(): void;
}

interface Contact {
  readonly address: string;
  readonly channel: Channel;
  status?: VoterStatus;
  /** Why this voter does not vote. */
  fault?: string | undefined;
  /** When the status was last asked for. */
  askedAt: number;
  /** Since when a question has been without any answer. */
  silentSince: number | undefined;
}

/** The leader is asked at every second calm tick. The time is shorter than these two, because a timer is never exact. */
const pingMs = 400;
/** After this time without an answer of the leader, the other voters are asked too. */
const suspectMs = 400;
/** A connection that is silent for this long is dialed again. */
const redialMs = 5000;
/** Calls wait this long for a leader: the longest election timeout, and some time for the vote. */
const electionMsMax = 2200;
/** The same while a majority of the voters answers: a busy machine needs seconds for a handover. Voters that elect nobody for longer cannot reach each other, or are too slow to serve. */
const slowElectionMsMax = 10_000;
const statusQuery = encodeQueries([{ type: 'status', id: 0, subject: '', revision: 0 }]);

/** Keeps a channel to the leader. While there is none, or while it is silent, it asks all voters. */
export class LeaderFinder {
  readonly #deps: FinderDeps;
  readonly #listener: FinderListener;
  readonly #contacts = new Map<string, Contact>();
  #leader: Contact | undefined;
  /** The status with the newest list of voters. */
  #newest: VoterStatus | undefined;
  #troubleSince: number | undefined;

  constructor(deps: FinderDeps, listener: FinderListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  get leader(): Channel | undefined {
    return this.#leader?.channel;
  }

  /** An index that the log has reached. */
  get index(): number {
    return this.#newest?.index ?? 0;
  }

  get addresses(): readonly string[] {
    return [...new Set([...(this.#newest?.voters ?? []), ...this.#deps.voters()])];
  }

  /** What the voters that run but do not vote say about the cause. */
  get faults(): readonly string[] {
    return [...this.#contacts.values()].flatMap(({ fault }) => fault ?? []);
  }

  get isSearching(): boolean {
    return this.#troubleSince !== undefined;
  }

  /** No leader has answered for longer than an election usually takes. */
  get isOverdue(): boolean {
    return this.#troubleMs >= electionMsMax;
  }

  /** No leader is to be expected soon. */
  get isOutage(): boolean {
    return this.isOverdue && (this.#troubleMs >= slowElectionMsMax || !this.hearsMajority);
  }

  get #troubleMs(): number {
    return this.#troubleSince === undefined ? 0 : this.#deps.clock.now() - this.#troubleSince;
  }

  /** Counts ids, because a voter may have several addresses. */
  get hearsMajority(): boolean {
    const heard = new Set<string>();
    for (const contact of this.#contacts.values()) {
      const { status } = contact;
      if (status === undefined || status.role === 'client' || status.role === 'standby') continue;
      if (this.#silentMs(contact) < electionMsMax) heard.add(status.voter);
    }
    return heard.size > (this.#newest?.voters.length ?? Infinity) / 2;
  }

  /** The channel for stale reads: to the voter that answers and has applied most. */
  findReadable(): Channel | undefined {
    let best: Contact | undefined;
    for (const contact of this.#contacts.values()) {
      if (this.#silentMs(contact) < suspectMs && (contact.status?.index ?? 0) > (best?.status?.index ?? 0)) {
        best = contact;
      }
    }
    return best?.channel;
  }

  /** `lateMs`: how long this process stood still. That time says nothing about the voters. */
  tick(lateMs: number): void {
    const now = this.#deps.clock.now();
    if (this.#troubleSince !== undefined && now - lateMs - this.#troubleSince < electionMsMax) {
      this.#troubleSince += lateMs;
    }
    for (const contact of this.#contacts.values()) {
      if (contact.silentSince !== undefined) contact.silentSince = Math.min(now, contact.silentSince + lateMs);
      if (this.#silentMs(contact) >= redialMs) this.#drop(contact);
    }
    this.#askVoters(now);
  }

  #askVoters(now: number): void {
    const leader = this.#leader;
    if (leader !== undefined && this.#silentMs(leader) < suspectMs) {
      if (now - leader.askedAt >= pingMs) this.#ask(leader);
      for (const contact of this.#contacts.values()) if (contact !== leader) this.#drop(contact);
      return;
    }
    for (const address of this.addresses) {
      // The first search gets more time: the voters may be starting too.
      this.#troubleSince ??= leader?.silentSince ?? now + electionMsMax;
      this.#ask(this.#contacts.get(address) ?? this.#dial(address));
    }
  }

  close(): void {
    for (const { channel } of this.#contacts.values()) channel.close();
    this.#contacts.clear();
    this.#leader = undefined;
  }

  #silentMs({ silentSince }: Contact): number {
    return silentSince === undefined ? 0 : this.#deps.clock.now() - silentSince;
  }

  #ask(contact: Contact): void {
    if (contact.silentSince !== undefined) return;
    contact.askedAt = this.#deps.clock.now();
    contact.silentSince = contact.askedAt;
    contact.channel.send(statusQuery);
  }

  #dial(address: string): Contact {
    const channel = this.#deps.dial(address, {
      message: (bytes) => this.#onMessage(contact, bytes),
      closed: () => this.#drop(contact),
    });
    const contact: Contact = { address, channel, askedAt: 0, silentSince: undefined };
    this.#contacts.set(address, contact);
    return contact;
  }

  #onMessage(contact: Contact, bytes: Uint8Array): void {
    const answers = decodeAnswers(bytes);
    if (answers === undefined) this.#drop(contact);
    contact.silentSince = undefined;
    for (const answer of answers ?? []) {
      if (this.#contacts.get(contact.address) !== contact) return;
      if (answer.type === 'status') this.#onStatus(contact, answer.status);
      else if (answer.type === 'error' && answer.id === 0) contact.fault = answer.message;
      else this.#listener.answered(answer);
    }
    if (contact === this.#leader) this.#troubleSince = undefined;
  }

  #onStatus(contact: Contact, status: VoterStatus): void {
    const old = this.#leader;
    const oldTerm = old?.status?.term ?? -1;
    const leads = status.role === 'leader';
    contact.status = status;
    contact.fault = undefined;
    if (leads || status.index > this.index) this.#newest = status;
    if (contact === old) {
      if (!leads || status.term !== oldTerm) this.#drop(contact, status.isolatedMs);
    } else if (leads && status.term > oldTerm) {
      if (old !== undefined) this.#drop(old);
      this.#leader = contact;
      this.#troubleSince = undefined;
      this.#listener.leaderChanged();
    }
  }

  #drop(contact: Contact, isolatedMs = 0): void {
    contact.channel.close();
    this.#contacts.delete(contact.address);
    if (contact !== this.#leader) return;
    this.#leader = undefined;
    this.#troubleSince ??= this.#deps.clock.now() - isolatedMs;
    this.#listener.leaderChanged();
  }
}
