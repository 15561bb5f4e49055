import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import {
  decodeRaftMessage,
  encodeRaftMessage,
  type RaftEnvelope,
  voterIdBytesMax,
} from '../machine/raft/raft-message.ts';
import { messageKinds } from '../machine/requests.ts';
import type { Channel } from './channel.ts';
import type { VoterDeps } from './voter-deps.ts';

/** A Raft message, with the id of the registry (`group`) that it belongs to. */
export interface PeerMessage {
  readonly group: string;
  readonly envelope: RaftEnvelope;
}

const redialMs = 100;
/** A voter that has not responded for this long (eight heartbeats) counts as unreachable. */
const silentMs = 2000;
/**
 * How long a newly dialed channel may stay silent before requests are duplicated on the incoming one. It is one
 * heartbeat, so that a normal election sends nothing twice.
 */
const connectMs = 250;

/**
 * How a voter responds to requests: on the channel dialed to it (`dialed`), only on the channel that it dialed itself
 * (`undialed`), or not at all (`silent`).
 */
export type Reachability = 'dialed' | 'undialed' | 'silent';

/** Returns `undefined` for a malformed message. */
export function decodePeerMessage(bytes: Uint8Array): PeerMessage | undefined {
  const reader = new ByteReader(bytes, 1);
  const group = reader.text(voterIdBytesMax);
  const envelope = decodeRaftMessage(reader.rest());
  return envelope && { group, envelope };
}

/**
 * Carries the Raft messages of one voter of the embedded registry to the other voters, and tracks which of them
 * respond. A channel is a two-way message connection. A request is sent on a channel dialed to the peer's address, and
 * the response returns on the same channel.
 *
 * A voter that has moved can dial the others before DNS lets them dial it. So until an outgoing channel has delivered a
 * message, each request is also sent on the peer's incoming channel. Raft tolerates duplicates, and a voter accepts a
 * request on any channel.
 */
export class VoterPeers {
  readonly #deps: VoterDeps;
  readonly #receive: (bytes: Uint8Array, channel: Channel) => void;
  /** Outgoing channels, by address. */
  readonly #dialed = new Map<string, Channel>();
  /** The outgoing channels that have delivered a message. */
  readonly #provenChannels = new WeakSet<Channel>();
  readonly #closedAt = new Map<string, number>();
  /** The channel on which each voter's last request arrived, by voter id. Responses are sent on it. */
  readonly #requestChannels = new Map<string, Channel>();
  /** When the oldest request since each voter's last response was sent, by voter id. */
  readonly #pendingSince = new Map<string, number>();
  /** When the oldest request since each voter's last response on an outgoing channel was sent, by voter id. */
  readonly #outgoingPendingSince = new Map<string, number>();
  readonly #writer = new ByteWriter();
  /** When a request last arrived on an incoming channel. */
  #incomingRequestAt = -Infinity;
  #isUndialable = false;

  constructor(deps: VoterDeps, receive: (bytes: Uint8Array, channel: Channel) => void) {
    this.#deps = deps;
    this.#receive = receive;
  }

  /** Whether the last leader could not dial this voter, in which case clients cannot either. */
  get isUndialed(): boolean {
    return this.#isUndialable;
  }

  /** Notes a message from another voter, to track who responds and on which channel. */
  received(envelope: RaftEnvelope, channel: Channel): void {
    const { from, message } = envelope;
    const isOutgoing = this.#isOutgoing(channel);
    if (isOutgoing) this.#provenChannels.add(channel);
    if (isResponse(envelope)) {
      this.#pendingSince.delete(from);
      if (isOutgoing) this.#outgoingPendingSince.delete(from);
      return;
    }
    const now = this.#deps.clock.now();
    this.#requestChannels.set(from, channel);
    if (!isOutgoing) this.#incomingRequestAt = now;
    // A request on an incoming channel shows that this voter can be dialed. A leader uses a channel that this voter
    // dialed only as a fallback. So if its `append` arrives on such a channel, and no request has arrived on an
    // incoming one for `silentMs`, this voter cannot be dialed.
    if (!isOutgoing || message.kind === 'append') this.#isUndialable = now - this.#incomingRequestAt >= silentMs;
  }

  /**
   * Classifies a voter by the requests that have waited `silentMs` for a response. Only leaders and candidates send
   * requests.
   */
  reachabilityOf(id: string): Reachability {
    if (this.#ageMs(this.#pendingSince, id) >= silentMs) return 'silent';
    return this.#ageMs(this.#outgoingPendingSince, id) >= silentMs ? 'undialed' : 'dialed';
  }

  /** Whether the last request of voter `id` arrived on `channel`. */
  sendsRequestsOn(id: string, channel: Channel): boolean {
    return this.#requestChannels.get(id) === channel;
  }

  /** Sends a message, or drops it if there is no channel. Raft retries. */
  send(address: string | undefined, { group, envelope }: PeerMessage): void {
    const { to } = envelope;
    const requestChannel = this.#requestChannels.get(to);
    if (isResponse(envelope)) {
      requestChannel?.send(this.#encode(group, envelope));
      return;
    }
    const now = this.#deps.clock.now();
    if (!this.#pendingSince.has(to)) this.#pendingSince.set(to, now);
    if (!this.#outgoingPendingSince.has(to)) this.#outgoingPendingSince.set(to, now);
    const dialed = this.#findOrDialChannel(address);
    dialed?.send(this.#encode(group, envelope));
    if (address === undefined || (dialed !== undefined && this.#provenChannels.has(dialed))) return;
    if (this.#ageMs(this.#outgoingPendingSince, to) >= connectMs) requestChannel?.send(this.#encode(group, envelope));
  }

  /** Opens the channel to a voter ahead of the first request. */
  dial(address: string): void {
    this.#findOrDialChannel(address);
  }

  close(): void {
    for (const channel of this.#dialed.values()) channel.close();
    this.#dialed.clear();
  }

  #encode(group: string, envelope: RaftEnvelope): Uint8Array {
    const writer = this.#writer;
    writer.reset();
    writer.u8(messageKinds.raft);
    writer.text(group);
    return encodeRaftMessage(envelope, writer);
  }

  /** Returns `-Infinity` if the voter has no pending request. */
  #ageMs(times: ReadonlyMap<string, number>, id: string): number {
    return this.#deps.clock.now() - (times.get(id) ?? Infinity);
  }

  #isOutgoing(channel: Channel): boolean {
    for (const dialed of this.#dialed.values()) if (dialed === channel) return true;
    return false;
  }

  #findOrDialChannel(address: string | undefined): Channel | undefined {
    if (address === undefined) return undefined;
    const { clock, dial } = this.#deps;
    const existing = this.#dialed.get(address);
    if (existing !== undefined || clock.now() - (this.#closedAt.get(address) ?? -Infinity) < redialMs) return existing;
    const channel = dial(address, {
      message: (bytes) => this.#receive(bytes, channel),
      closed: () => {
        this.#dialed.delete(address);
        this.#closedAt.set(address, clock.now());
      },
    });
    this.#dialed.set(address, channel);
    return channel;
  }
}

function isResponse({ message: { kind } }: RaftEnvelope): boolean {
  return kind === 'append-answer' || kind === 'vote-answer' || kind === 'snapshot-answer';
}
