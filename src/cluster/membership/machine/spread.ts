import type { MonotonicMs } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import type { NodeId } from '../../../base/ids.js';
import { spreadBytesMax, spreadTopicBytesMax } from '../../../base/limits.js';
import { textToBytes } from '../../../base/text.js';
import type { GossipMessage } from '../api.js';
import type { SwimEffects } from './swim-effects.js';
import { partToBytes } from './message-codec.js';
import type { DirectMessage, SpreadMessage } from './messages.js';
import type { Outbox } from './outbox.js';
import type { SwimParts } from './swim-parts.js';
import { ReplayWindow } from './replay-window.js';

/**
 * Messages of users. A spread message is passed on like updates about members, in the space that such updates leave free.
 * Each origin numbers its messages; a window over the numbers lets each through once. An origin that was silent for a
 * while is forgotten, since no copies of its messages are on their way any more. When too many origins are
 * remembered, messages of new ones are dropped.
 */
export class Spread {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #heard: (message: GossipMessage) => void;
  readonly #origins = new Map<string, { readonly window: ReplayWindow; heardAt: MonotonicMs }>();
  #number = 0;
  #subject = 0;

  constructor(parts: SwimParts, outbox: Outbox, heard: (message: GossipMessage) => void) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#heard = heard;
  }

  /** Sends a message to all members. Throws `too-large`, or `overloaded` if too many wait. */
  spread(topic: string, bytes: Uint8Array): void {
    checkSize(topic, bytes);
    const { spreads, self } = this.#parts;
    if (spreads.size >= spreadsMax) throw new ClusterError('overloaded', `${spreads.size} messages wait to be spread`);
    const { name, epoch } = self.life;
    this.#number += 1;
    this.#tell({ kind: 'spread', name, epoch, number: this.#number, topic, bytes });
  }

  /** Sends a message to one member, in one datagram that may be lost. Returns false if that life is unknown. */
  send(to: NodeId, message: { readonly topic: string; readonly bytes: Uint8Array }, out: SwimEffects): boolean {
    const { topic, bytes } = message;
    checkSize(topic, bytes);
    const { table } = this.#parts;
    const slot = table.findSlot(to.name);
    if (slot < 0 || !table.isLive(slot) || table.lifeOf(slot).epoch !== to.epoch) return false;
    this.#outbox.toMember(slot, [{ kind: 'direct', topic, bytes }], out);
    return true;
  }

  /** Takes a spread message and passes it on. */
  receive(now: MonotonicMs, message: SpreadMessage): void {
    const { counts, self, spreads } = this.#parts;
    const { name, epoch, number, topic, bytes } = message;
    if (name === self.life.name) return;
    const origin = this.#originOf(now, `${name} ${epoch}`);
    if (origin === undefined) {
      counts['drop-spread-full'] += 1;
      return;
    }
    if (!origin.window.isFresh(number)) return;
    origin.heardAt = now;
    origin.window.take(number);
    if (spreads.size < spreadsMax * 4) this.#tell(message);
    else counts['drop-spread-full'] += 1;
    this.#heard({ from: { name, epoch }, topic, bytes: bytes.slice(), direct: false });
  }

  /** Takes a message for this node alone. Unknown senders are ignored. */
  receiveDirect(from: { readonly slot: number; readonly head: NodeId }, message: DirectMessage): void {
    if (from.slot < 0) {
      this.#parts.counts['drop-stranger'] += 1;
      return;
    }
    const { name, epoch } = from.head;
    this.#heard({ from: { name, epoch }, topic: message.topic, bytes: message.bytes.slice(), direct: true });
  }

  #tell(message: SpreadMessage): void {
    this.#subject += 1;
    this.#parts.spreads.add(this.#subject, partToBytes(message));
  }

  #originOf(now: MonotonicMs, key: string): { readonly window: ReplayWindow; heardAt: MonotonicMs } | undefined {
    const known = this.#origins.get(key);
    if (known !== undefined) return known;
    if (this.#origins.size >= originsMax) {
      for (const [other, { heardAt }] of this.#origins) if (now - heardAt > originMs) this.#origins.delete(other);
      if (this.#origins.size >= originsMax) return undefined;
    }
    const origin = { window: new ReplayWindow(), heardAt: now };
    this.#origins.set(key, origin);
    return origin;
  }
}

/** Own messages that may wait: enough for a burst. The bus is for streams of messages. */
const spreadsMax = 64;
/** Origins that are remembered, 150 bytes each. */
const originsMax = 4096;
/** A message is passed on for seconds. After a minute no copy is on its way. */
const originMs = 60_000;

function checkSize(topic: string, bytes: Uint8Array): void {
  const topicBytes = textToBytes(topic).length;
  if (topic === '' || topicBytes > spreadTopicBytesMax) {
    throw new ClusterError('too-large', `a topic of ${topicBytes} bytes; give 1 to ${spreadTopicBytesMax}`);
  }
  if (bytes.length > spreadBytesMax) {
    throw new ClusterError('too-large', `${bytes.length} bytes; at most ${spreadBytesMax} can be gossiped`);
  }
}
