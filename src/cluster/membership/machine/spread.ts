import type { MonotonicMs } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { NodeId } from '../../../base/ids.ts';
import { spreadBytesMax, spreadTopicBytesMax } from '../../../base/limits.ts';
import { textToBytes } from '../../../base/text.ts';
import type { GossipMessage } from '../api.ts';
import type { SwimEffects } from './swim-effects.ts';
import { partToBytes } from './message-codec.ts';
import type { DirectMessage, SpreadMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';
import { ReplayWindow } from './replay-window.ts';

/**
 * Sends and receives the application messages of `node.gossip`. A `direct` message goes to one member. A `spread`
 * message goes to all: it is forwarded like a membership update, in the space that those updates leave free.
 *
 * The origin of a message is the node that first sent it. Each origin numbers its messages, and a replay window filters
 * out duplicates. When the table of origins is full, those that have been silent for `originIdleMs` are evicted. If
 * there are none, messages of new origins are dropped.
 */
export class Spread {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #onMessage: (message: GossipMessage) => void;
  /**
   * Keyed by the origin's name and epoch. The epoch identifies one run of a node, so a restarted node numbers its
   * messages anew.
   */
  readonly #origins = new Map<string, { readonly window: ReplayWindow; lastSeenAt: MonotonicMs }>();
  /** Number of the last message that this node originated. */
  #lastMessageNumber = 0;
  /** Last key used in the dissemination queue. Each message gets its own, so that none replaces another. */
  #lastQueueKey = 0;

  constructor(parts: SwimParts, outbox: Outbox, onMessage: (message: GossipMessage) => void) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#onMessage = onMessage;
  }

  /** Queues a message for all members. Throws `too-large`, or `overloaded` if the queue is full. */
  spread(topic: string, bytes: Uint8Array): void {
    checkSize(topic, bytes);
    const { broadcastQueue: spreads, self } = this.#parts;
    if (spreads.size >= spreadsMax) throw new ClusterError('overloaded', `${spreads.size} messages wait to be spread`);
    const { name, epoch } = self.life;
    this.#lastMessageNumber += 1;
    this.#enqueue({ kind: 'spread', name, epoch, number: this.#lastMessageNumber, topic, bytes });
  }

  /**
   * Sends a message to one member, in one datagram that may be lost. Returns false if no live member has that name and
   * epoch.
   */
  send(to: NodeId, message: { readonly topic: string; readonly bytes: Uint8Array }, out: SwimEffects): boolean {
    const { topic, bytes } = message;
    checkSize(topic, bytes);
    const { table } = this.#parts;
    const slot = table.findSlot(to.name);
    if (slot < 0 || !table.isLive(slot) || table.generationOf(slot).epoch !== to.epoch) return false;
    this.#outbox.toMember(slot, [{ kind: 'direct', topic, bytes }], out);
    return true;
  }

  /** Delivers a `spread` message and queues it for forwarding, unless it is a duplicate. */
  receive(now: MonotonicMs, message: SpreadMessage): void {
    const { counts, self, broadcastQueue: spreads } = this.#parts;
    const { name, epoch, number, topic, bytes } = message;
    if (name === self.life.name) return;
    const origin = this.#findOrAddOrigin(now, `${name} ${epoch}`);
    if (origin === undefined) {
      counts['drop-spread-full'] += 1;
      return;
    }
    if (!origin.window.isFresh(number)) return;
    origin.lastSeenAt = now;
    origin.window.accept(number);
    // Forwarding has a higher queue limit than sending, so that this node's own messages cannot fill the queue.
    if (spreads.size < spreadsMax * 4) this.#enqueue(message);
    else counts['drop-spread-full'] += 1;
    this.#onMessage({ from: { name, epoch }, topic, bytes: bytes.slice(), direct: false });
  }

  /**
   * Delivers a `direct` message. It is dropped if `from.slot` is -1, which means that the sender is not in the member
   * table.
   */
  receiveDirect(from: { readonly slot: number; readonly head: NodeId }, message: DirectMessage): void {
    if (from.slot < 0) {
      this.#parts.counts['drop-stranger'] += 1;
      return;
    }
    const { name, epoch } = from.head;
    this.#onMessage({ from: { name, epoch }, topic: message.topic, bytes: message.bytes.slice(), direct: true });
  }

  #enqueue(message: SpreadMessage): void {
    this.#lastQueueKey += 1;
    this.#parts.broadcastQueue.add(this.#lastQueueKey, partToBytes(message));
  }

  /** Returns `undefined` if the origin is new and the table has no room for it. */
  #findOrAddOrigin(
    now: MonotonicMs,
    key: string,
  ): { readonly window: ReplayWindow; lastSeenAt: MonotonicMs } | undefined {
    const existing = this.#origins.get(key);
    if (existing !== undefined) return existing;
    if (this.#origins.size >= originsMax) {
      for (const [other, { lastSeenAt: heardAt }] of this.#origins) {
        if (now - heardAt > originIdleMs) this.#origins.delete(other);
      }
      if (this.#origins.size >= originsMax) return undefined;
    }
    const origin = { window: new ReplayWindow(), lastSeenAt: now };
    this.#origins.set(key, origin);
    return origin;
  }
}

/**
 * Queue length at which this node's own messages are rejected. It is enough for a burst; sustained traffic belongs on
 * the bus.
 */
const spreadsMax = 64;
/** Maximum number of origins that are remembered, at 150 bytes each. */
const originsMax = 4096;
/**
 * Silence after which an origin may be evicted. A message is forwarded for seconds, so no duplicate is in flight after
 * a minute.
 */
const originIdleMs = 60_000;

function checkSize(topic: string, bytes: Uint8Array): void {
  const topicBytes = textToBytes(topic).length;
  if (topic === '' || topicBytes > spreadTopicBytesMax) {
    throw new ClusterError('too-large', `a topic of ${topicBytes} bytes; give 1 to ${spreadTopicBytesMax}`);
  }
  if (bytes.length > spreadBytesMax) {
    throw new ClusterError('too-large', `${bytes.length} bytes; at most ${spreadBytesMax} can be gossiped`);
  }
}
