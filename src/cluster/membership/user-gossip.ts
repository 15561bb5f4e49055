import type { Clock } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { isBytes } from '../../base/data.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import type { Gossip, GossipMessage } from './api.ts';
import { UserListeners } from './user-listeners.ts';

/** Sends the messages of `UserGossip`. */
export type GossipSender = Pick<Gossip, 'spread' | 'send'>;

/**
 * Implements `node.gossip`, with which an application sends small best-effort messages in the datagrams of the
 * membership protocol. Validates outgoing messages, and delivers incoming ones to the listeners of their topic.
 */
export class UserGossip implements Gossip {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #sender: GossipSender;
  readonly #topics = new Map<string, UserListeners<GossipMessage>>();

  constructor(clock: Clock, logger: Logger, sender: GossipSender) {
    this.#clock = clock;
    this.#logger = logger;
    this.#sender = sender;
  }

  spread(topic: string, bytes: Uint8Array): void {
    checkMessage(topic, bytes);
    this.#sender.spread(topic, bytes);
  }

  send(to: NodeId, topic: string, bytes: Uint8Array): boolean {
    checkReceiver(to);
    checkMessage(topic, bytes);
    return this.#sender.send(to, topic, bytes);
  }

  listen(topic: string, listener: (message: GossipMessage) => void): Unlisten {
    checkFunction('the listener', listener);
    const listeners = this.#topics.get(topic) ?? new UserListeners<GossipMessage>(this.#logger, `gossip ${topic}`);
    this.#topics.set(topic, listeners);
    const unlisten = listeners.add(listener);
    return () => {
      unlisten();
      if (listeners.size === 0 && this.#topics.get(topic) === listeners) this.#topics.delete(topic);
    };
  }

  /**
   * Delivers a message to the listeners of its topic. It does so one turn later, because a listener may call the
   * membership again.
   */
  receive(message: GossipMessage): void {
    if (!this.#topics.has(message.topic)) return;
    this.#clock.afterTurn(() => this.#topics.get(message.topic)?.notify(message));
  }
}

function checkMessage(topic: unknown, bytes: unknown): void {
  if (typeof topic !== 'string') throw optionError('the topic', 'give a string', topic);
  if (!isBytes(bytes)) throw optionError('the message', 'give a Uint8Array', bytes);
}

function checkReceiver(to: unknown): void {
  const isNamed = typeof to === 'object' && to !== null && 'name' in to && 'epoch' in to;
  if (!isNamed) throw optionError('the receiver', 'give a member, or { name, epoch }', to);
}
