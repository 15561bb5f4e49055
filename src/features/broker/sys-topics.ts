import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../core/clock.js';
import { textToBytes } from '../../core/text.js';
import { packageVersion } from '../../core/version.js';
import { Message } from '../../io/mqtt/machine/message.js';
import type { BrokerCounters } from './broker-counters.js';

/** What the topics need. */
export interface SysTopicsDeps {
  readonly clock: Clock;
  readonly counters: BrokerCounters;
  readonly periodMs: number;
  /** Keeps a message and gives it to the subscribers on this node. */
  readonly publish: (message: Message) => void;
}

/** Publishes the state of the broker below `$SYS/broker`, under the names that mosquitto has. Only what has changed is published again. */
export class SysTopics {
  readonly #deps: SysTopicsDeps;
  readonly #startedAt: MonotonicMs;
  readonly #published = new Map<string, string>();
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: SysTopicsDeps) {
    this.#deps = deps;
    this.#startedAt = deps.clock.now();
    if (deps.periodMs > 0) this.#publishAll();
  }

  stop(): void {
    this.#cancelTimer?.();
  }

  #publishAll(): void {
    const { clock, periodMs, publish } = this.#deps;
    for (const [name, value] of Object.entries(this.#read())) {
      if (this.#published.get(name) === value) continue;
      this.#published.set(name, value);
      publish(new Message({ topic: `$SYS/broker/${name}`, payload: textToBytes(value), qos: 0, retain: true }));
    }
    this.#cancelTimer = clock.setTimer(after(clock.now(), periodMs), () => this.#publishAll());
  }

  #read(): Readonly<Record<string, string>> {
    const { clock, counters } = this.#deps;
    const { clients, sessions, subscriptions, retained, sessionsExpired, messagesIn, messagesOut } = counters;
    return {
      version: `scalebus ${packageVersion}`,
      uptime: `${Math.floor((clock.now() - this.#startedAt) / 1000)} seconds`,
      'clients/connected': String(clients),
      'clients/disconnected': String(counters.sessionsAway),
      'clients/total': String(sessions),
      'clients/expired': String(sessionsExpired),
      'subscriptions/count': String(subscriptions),
      'retained messages/count': String(retained),
      'messages/received': String(messagesIn),
      'messages/sent': String(messagesOut),
      'publish/messages/dropped': String(droppedOf(counters)),
    };
  }
}

function droppedOf(counters: BrokerCounters): number {
  const { droppedFull, droppedExpired, droppedTooLarge, droppedNotReading, droppedRefused } = counters;
  return droppedFull + droppedExpired + droppedTooLarge + droppedNotReading + droppedRefused;
}
