import type { CancelTimer, Clock, MonotonicMs } from '../../../base/clock.ts';
import { textToBytes } from '../../../base/text.ts';
import { every } from '../../../base/time/every.ts';
import { Message } from '../../../io/mqtt/machine/message.ts';
import type { BrokerPeers } from '../cluster/broker-peers.ts';
import { type SysSnapshot, SysValues } from './sys-values.ts';

export interface SysTopicsDeps extends Pick<SysSnapshot, 'counters' | 'traffic'> {
  readonly clock: Clock;
  readonly peers: Pick<BrokerPeers, 'self' | 'others'>;
  readonly periodMs: number;
  /** Retains a message on this node, and delivers it to the local subscribers. */
  readonly publish: (message: Message) => void;
}

/**
 * Publishes the state of the broker below `$SYS`, under the topics of mosquitto and EMQX. Only changed values are
 * published again.
 */
export class SysTopics {
  readonly #deps: SysTopicsDeps;
  readonly #startedAt: MonotonicMs;
  readonly #values = new SysValues();
  readonly #published = new Map<string, string>();
  readonly #cancelTimer: CancelTimer | undefined;

  constructor(deps: SysTopicsDeps) {
    const { clock, periodMs } = deps;
    this.#deps = deps;
    this.#startedAt = clock.now();
    if (periodMs === 0) return;
    this.#publishAll();
    this.#cancelTimer = every(clock, periodMs, () => this.#publishAll());
  }

  stop(): void {
    this.#cancelTimer?.();
  }

  #publishAll(): void {
    const { clock, counters, traffic, peers, publish } = this.#deps;
    const names = { node: peers.self, nodes: [peers.self, ...peers.others.keys()] };
    const times = { uptimeMs: clock.now() - this.#startedAt, wallMs: clock.wallMs() };
    for (const [topic, value] of this.#values.read({ counters, traffic, ...names, ...times })) {
      if (this.#published.get(topic) === value) continue;
      this.#published.set(topic, value);
      publish(new Message({ topic, payload: textToBytes(value), qos: 0, retain: true }));
    }
  }
}
