import { isFromOtherCluster } from '../../../cluster/access/system-names.ts';
import type { BusApi, BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import type { Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import { remoteToHost } from '../../../base/ip-range.ts';
import { textToBytes } from '../../../base/text.ts';
import { Message } from '../../../io/mqtt/machine/message.ts';
import { filtersOverlap } from '../../../io/mqtt/machine/topic-filter.ts';
import { toLevel } from './sys-values.ts';

export interface SysClientEventsDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  /** The option `sysClientEvents`. */
  readonly isOn: boolean;
  /** Delivers a message to the subscribers on this node. */
  readonly publishHere: (message: Message) => void;
  /** True if some shared subscription in the cluster could match such a message. */
  readonly hasGroups: () => boolean;
  /** Delivers a message to one member of each shared subscription. */
  readonly publishShared: (message: Message) => void;
}

/**
 * Publishes the connect and disconnect messages that programs written for the EMQX broker expect, on
 * `$SYS/brokers/{node}/clients/{clientId}/connected` and `disconnected`. A node derives them from the bus events on
 * `/mqtt-client` while one of its clients subscribes to them. Shared subscriptions get them only from the node that
 * publishes the event, so that they arrive once.
 */
export class SysClientEvents {
  readonly #deps: SysClientEventsDeps;
  /** Number of local filters that can match these messages. The bus subscription exists only while there is one. */
  #filterCount = 0;
  #subscription: BusSubscription | undefined;

  constructor(deps: SysClientEventsDeps) {
    this.#deps = deps;
  }

  /** Called when a client of this node adds or removes a filter. */
  onFilter(filter: string, change: 1 | -1): void {
    if (
      !this.#deps.isOn ||
      !filter.startsWith('$SYS/') ||
      !clientFilters.some((clientFilter) => filtersOverlap(filter, clientFilter))
    ) {
      return;
    }
    this.#filterCount += change;
    if (this.#filterCount === 0) this.stop();
    else {
      this.#subscription ??= this.#deps.bus.subscribe(
        ['/mqtt-client/*/online', '/mqtt-client/*/offline'],
        (event) => this.#onEvent(event),
        { id: 'mqtt-sys' },
      );
    }
  }

  /** Called when this node publishes an event about a client. */
  onOwnEvent(isOnline: boolean, createValue: () => unknown): void {
    if (this.#deps.isOn && this.#deps.hasGroups()) this.#deps.publishShared(this.#toMessage(isOnline, createValue()));
  }

  stop(): void {
    this.#subscription?.stop();
    this.#subscription = undefined;
  }

  #onEvent(event: BusEvent): void {
    if (!isFromOtherCluster(event)) {
      this.#deps.publishHere(this.#toMessage(event.topic.endsWith('/online'), event.value));
    }
  }

  #toMessage(isOnline: boolean, value: unknown): Message {
    const read = (name: string): string | undefined => {
      const field = readField(value, name);
      return typeof field === 'string' ? field : undefined;
    };
    const ts = Math.floor(this.#deps.clock.wallMs());
    const clientid = read('clientId') ?? '';
    const reason = read('reason') ?? '';
    const body = {
      clientid,
      username: read('user') ?? 'undefined',
      ipaddress: remoteToHost(read('remote') ?? ''),
      ts,
      ...(isOnline ? { connack: 0, connected_at: ts } : { reason: reasons.get(reason) ?? reason, disconnected_at: ts }),
    };
    // The id is truncated in the topic. The payload has it in full.
    const client = toLevel(Array.from(clientid).slice(0, 256).join(''));
    return new Message({
      topic: `$SYS/brokers/${toLevel(read('node') ?? '')}/clients/${client}/${isOnline ? 'connected' : 'disconnected'}`,
      payload: textToBytes(JSON.stringify(body)),
      qos: 0,
      retain: false,
    });
  }
}

const clientFilters = ['$SYS/brokers/+/clients/+/connected', '$SYS/brokers/+/clients/+/disconnected'];

/** Maps our disconnect reasons to the strings of EMQX, which programs compare against. */
const reasons: ReadonlyMap<string, string> = new Map([
  ['it disconnected', 'normal'],
  ['the connection was lost', 'tcp_closed'],
  ['it sent nothing for too long', 'keepalive_timeout'],
  ['another connection has its client id', 'takenover'],
  ['an operator disconnected it', 'kicked'],
]);
