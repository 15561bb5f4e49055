/**
 * Complements `BrokerClient`, the main connection to an external MQTT broker and the owner of this reader. Retained
 * messages describe the devices and their states, so a device may stay unknown if one is lost. The owner starts the
 * reader when it has received so many that the broker may have dropped some.
 */
import { after, type CancelTimer } from '../../../../base/clock.ts';
import { errorText } from '../../../../base/errors.ts';
import { ClientConnection } from '../../../../io/mqtt/client-connection.ts';
import type { ClientLogin } from '../../../../io/mqtt/machine/client/client-packets.ts';
import type { PublishPacket } from '../../../../io/mqtt/machine/packets.ts';
import { parseFilter } from '../../../../io/mqtt/machine/topic-filter.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { limitFilter, NarrowFilters } from './narrow-filters.ts';

/** The login, filters and callbacks of the main connection. */
export interface RetainedReaderOptions {
  readonly login: ClientLogin;
  readonly filters: readonly string[];
  readonly dial: () => Promise<Connection>;
  readonly onMessage: (packet: PublishPacket) => void;
}

/**
 * Reads the retained messages of a broker once, on a separate connection with QoS 0. With QoS 1, a broker drops the
 * messages that do not fit into the client's queue (Mosquitto drops those after the first 1,020), and lowering the QoS
 * of the main connection could lose live messages. A very large result is truncated even with QoS 0, so the reader then
 * subscribes to narrower filters. It stops when no more retained messages arrive.
 */
export class RetainedReader {
  readonly #context: ComponentContext;
  readonly #options: RetainedReaderOptions;
  /**
   * The filters of the main connection, without any `$share/GROUP/` prefix. If the reader joined a shared subscription,
   * the broker would give it some of the group's live messages, which it discards.
   */
  readonly #filters: readonly string[];
  #client: ClientConnection<never> | undefined;
  #cancelTimer: CancelTimer | undefined;
  /** Records the topics received so far, and derives narrower filters from them. */
  readonly #narrowFilters = new NarrowFilters();
  /** The periods of `quietMs` that have elapsed, except those that ended while the owner was busy. */
  #elapsedPeriods = 0;
  /** True once the reader has moved on from the initial filters to narrow ones. */
  #isNarrowing = false;
  /** A retained message has arrived in the current period of `quietMs`. */
  #hasReceivedInPeriod = false;
  #isOwnerBusy = false;
  #isEnded = false;

  constructor(context: ComponentContext, options: RetainedReaderOptions) {
    this.#context = context;
    this.#options = options;
    this.#filters = options.filters.map((filter) => parseFilter(filter)?.filter ?? filter);
  }

  /** Connects and starts reading. Never rejects. */
  async start(): Promise<void> {
    const { clock, settings } = this.#context;
    const { dial, login, onMessage } = this.#options;
    const connection = await dial().catch(errorText);
    if (typeof connection === 'string') {
      this.#fail(connection);
      return;
    }
    if (this.#isEnded) {
      connection.destroy();
      return;
    }
    const client: ClientConnection<never> = new ClientConnection<never>(
      clock,
      connection,
      {
        // A different client id, so that the broker does not disconnect the main connection.
        login: { ...login, clientId: `${login.clientId}r`, cleanStart: true, will: undefined, properties: {} },
        responseTimeoutMs: settings.connectTimeoutMs,
        inFlightMax: 1,
        packetBytesMax: settings.messageBytesMax,
      },
      {
        connected: () => this.#subscribe(this.#filters),
        subscribed: (_packetId, codes) => this.#onSubscribed(codes),
        message: (packet) => {
          if (!packet.retain) return;
          this.#hasReceivedInPeriod = true;
          if (this.#narrowFilters.add(packet.topic)) onMessage(packet);
        },
        skipped: ({ topic }) =>
          this.#context.reportRefusal(
            'malformed',
            connection.remote,
            `a message of ${topic.slice(0, 200)} is larger than messageMax`,
          ),
        published: () => undefined,
        failed: (_kind, reason) => this.#fail(reason),
        onActivity: () => client.flush(this.#isOwnerBusy),
        onClosed: () => this.#fail('the broker has closed the connection'),
      },
    );
    this.#client = client;
    client.start();
  }

  /** Pauses reading while the owner is busy with earlier messages. */
  setBusy(isBusy: boolean): void {
    if (this.#isEnded || isBusy === this.#isOwnerBusy) return;
    this.#isOwnerBusy = isBusy;
    this.#client?.flush(isBusy);
  }

  stop(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#cancelTimer?.();
    this.#client?.machine.disconnect();
    this.#client?.end();
  }

  #subscribe(filters: readonly string[]): void {
    const subscriptions = filters.map(
      (filter) => ({ filter, qos: 0, noLocal: false, retainAsPublished: false, retainHandling: 0 }) as const,
    );
    this.#client?.machine.subscribe(this.#context.clock.now(), subscriptions);
  }

  /**
   * Handles a SUBACK, in which codes from 0x80 on are refusals. The next narrow filter is subscribed to only now, so
   * the broker has at most two small results queued for this client: that of this filter and that of the next.
   */
  #onSubscribed(codes: readonly number[]): void {
    // A refusal of the initial filters is reported by the main connection.
    if (this.#isNarrowing && codes.every((code) => code >= 0x80)) {
      this.#fail('the broker refuses a further subscription');
    } else if (!this.#isNarrowing || !this.#subscribeNext()) this.#awaitQuiet();
  }

  /** Subscribes to the next narrow filter, limited to the configured ones. Returns false if none is left. */
  #subscribeNext(): boolean {
    for (let filter = this.#narrowFilters.next(); filter !== undefined; filter = this.#narrowFilters.next()) {
      const parts = limitFilter(filter, this.#filters);
      if (parts.length === 0) continue;
      this.#subscribe(parts);
      return true;
    }
    return false;
  }

  /** Waits until no retained message has arrived for `quietMs`, because MQTT does not mark the last one. */
  #awaitQuiet(): void {
    const { clock } = this.#context;
    this.#hasReceivedInPeriod = false;
    this.#cancelTimer = clock.setTimer(after(clock.now(), quietMs), () => {
      if (!this.#isOwnerBusy) this.#elapsedPeriods += 1;
      if (this.#elapsedPeriods > periodsMax) {
        this.#fail('they do not end');
        return;
      }
      if (this.#hasReceivedInPeriod || this.#isOwnerBusy) {
        this.#awaitQuiet();
        return;
      }
      this.#isNarrowing = this.#narrowFilters.topics >= narrowingTopicsMin;
      if (this.#isNarrowing && this.#subscribeNext()) this.#client?.flush(this.#isOwnerBusy);
      else this.stop();
    });
  }

  #fail(why: string): void {
    if (this.#isEnded) return;
    this.stop();
    const text = `retained messages may be missing, because a second connection to read them has failed: ${why}`;
    this.#context.reportRefusal('requestsFailed', this.#options.login.clientId, text);
  }
}

const quietMs = 5000;
/** Max periods of `quietMs`, ten minutes in total. A broker that flags live messages as retained never goes quiet. */
const periodsMax = 120;
/** Mosquitto queues this many QoS 0 messages before it drops any. Smaller results need no narrow filters. */
const narrowingTopicsMin = 1000;
