import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import {
  decodeRaftMessage,
  encodeRaftMessage,
  type RaftEnvelope,
  voterIdBytesMax,
} from '../machine/raft/raft-message.js';
import { messageKinds } from '../machine/requests.js';
import type { Channel } from './channel.js';
import type { VoterDeps } from './voter-deps.js';

/** A message of Raft, with the registry that it belongs to. */
export interface PeerMessage {
  readonly group: string;
  readonly envelope: RaftEnvelope;
}

const redialMs = 100;
/** Eight heartbeats. */
const silentMs = 2000;
/** A new channel has one heartbeat to bring an answer, so an ordinary election sends nothing twice. */
const connectMs = 250;

/** How a voter answers requests. `undialed`: only on the channel that it has dialed itself. */
export type Reach = 'dialed' | 'undialed' | 'silent';

/** Returns `undefined` for a malformed message. */
export function decodePeerMessage(bytes: Uint8Array): PeerMessage | undefined {
  const reader = new ByteReader(bytes, 1);
  const group = reader.text(voterIdBytesMax);
  const envelope = decodeRaftMessage(reader.rest());
  return envelope && { group, envelope };
}

/**
 * The channels of a voter to the other voters. A request goes to an address, and its answer takes the same channel back.
 *
 * A voter that has moved can dial the others before DNS lets them dial it. So until a dialed channel has brought a message, each request also
 * takes the channel that the other voter has dialed. Raft allows for repeated messages, and all releases take a request on any channel.
 */
export class VoterPeers {
  readonly #deps: VoterDeps;
  readonly #receive: (bytes: Uint8Array, channel: Channel) => void;
  readonly #dialed = new Map<string, Channel>();
  /** The dialed channels that have brought a message. */
  readonly #working = new WeakSet<Channel>();
  readonly #closedAt = new Map<string, number>();
  /** By the id of the voter. */
  readonly #askedOn = new Map<string, Channel>();
  /** The time of the oldest request to each voter, by its id, after which no answer has come from it. */
  readonly #unansweredAt = new Map<string, number>();
  /** The same for answers on a channel that this voter has dialed. */
  readonly #undialedAt = new Map<string, number>();
  readonly #writer = new ByteWriter();
  /** When the last request has come on a channel that its sender had dialed. */
  #dialedAt = -Infinity;
  #isUndialed = false;

  constructor(deps: VoterDeps, receive: (bytes: Uint8Array, channel: Channel) => void) {
    this.#deps = deps;
    this.#receive = receive;
  }

  /** The last leader could not dial this voter. Then the clients cannot either. */
  get isUndialed(): boolean {
    return this.#isUndialed;
  }

  heard(envelope: RaftEnvelope, channel: Channel): void {
    const { from, message } = envelope;
    const isOwn = this.#isOwn(channel);
    if (isOwn) this.#working.add(channel);
    if (isAnswer(envelope)) {
      this.#unansweredAt.delete(from);
      if (isOwn) this.#undialedAt.delete(from);
      return;
    }
    const now = this.#deps.clock.now();
    this.#askedOn.set(from, channel);
    if (!isOwn) this.#dialedAt = now;
    if (!isOwn || message.kind === 'append') this.#isUndialed = now - this.#dialedAt >= silentMs;
  }

  /** A request must be some seconds old to count. Only leaders and candidates send requests. */
  reachOf(id: string): Reach {
    if (this.#ageMs(this.#unansweredAt, id) >= silentMs) return 'silent';
    return this.#ageMs(this.#undialedAt, id) >= silentMs ? 'undialed' : 'dialed';
  }

  /** Says whether this voter sends its requests on this channel. */
  asksOn(id: string, channel: Channel): boolean {
    return this.#askedOn.get(id) === channel;
  }

  /** Without a channel the message is dropped: Raft repeats it. */
  send(address: string | undefined, { group, envelope }: PeerMessage): void {
    const { to } = envelope;
    const askedOn = this.#askedOn.get(to);
    if (isAnswer(envelope)) return askedOn?.send(this.#encode(group, envelope));
    const now = this.#deps.clock.now();
    if (!this.#unansweredAt.has(to)) this.#unansweredAt.set(to, now);
    if (!this.#undialedAt.has(to)) this.#undialedAt.set(to, now);
    const dialed = this.#findChannel(address);
    dialed?.send(this.#encode(group, envelope));
    if (address === undefined || (dialed !== undefined && this.#working.has(dialed))) return;
    if (this.#ageMs(this.#undialedAt, to) >= connectMs) askedOn?.send(this.#encode(group, envelope));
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

  #ageMs(times: ReadonlyMap<string, number>, id: string): number {
    return this.#deps.clock.now() - (times.get(id) ?? Infinity);
  }

  #isOwn(channel: Channel): boolean {
    for (const dialed of this.#dialed.values()) if (dialed === channel) return true;
    return false;
  }

  #findChannel(address: string | undefined): Channel | undefined {
    if (address === undefined) return undefined;
    const { clock, dial } = this.#deps;
    const known = this.#dialed.get(address);
    if (known !== undefined || clock.now() - (this.#closedAt.get(address) ?? -Infinity) < redialMs) return known;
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

function isAnswer({ message: { kind } }: RaftEnvelope): boolean {
  return kind === 'append-answer' || kind === 'vote-answer' || kind === 'snapshot-answer';
}
