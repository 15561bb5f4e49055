import { ClusterError, errorText } from '../../../../base/errors.ts';
import { type ClientLogin, describeServerCode } from '../../../../io/mqtt/machine/client/client-packets.ts';
import type { PublishPacket, WillFields } from '../../../../io/mqtt/machine/packets.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type {
  DisconnectReason,
  DeviceClient,
  DeviceClientHandlers,
  HostState,
  MessageOutcome,
  ResendState,
  TransportMessage,
} from '../../api/device.ts';
import type { WaitingCommand } from '../clients/command-box.ts';
import type { Accept, ComponentContext } from '../clients/component-context.ts';
import { noHeaders } from '../framing/topic-line.ts';
import { ClientConnection } from '../../../../io/mqtt/client-connection.ts';
import { RetainedReader } from './retained-reader.ts';

export interface BrokerClientOptions {
  readonly login: ClientLogin;
  readonly filters: readonly string[];
  readonly hostState: HostState | undefined;
  /** Called when the broker has accepted the login. */
  readonly accept: Accept;
  /** Wraps the handlers of the gateway, so that messages can be routed to other nodes. */
  readonly route: (client: DeviceClient, handlers: DeviceClientHandlers) => DeviceClientHandlers;
  readonly onEnd: (why: string) => void;
  /** Opens an additional connection to the broker, for reading retained messages. */
  readonly dial: () => Promise<Connection>;
}

/** A message received from the broker. An oversized message has no payload. */
type Arrival = Pick<PublishPacket, 'topic' | 'qos' | 'packetId'> & {
  readonly payload?: Uint8Array | undefined;
  readonly retain?: boolean;
};

/**
 * In the Sparkplug protocol, devices watch whether the application that they report to, the primary host, is online. If
 * `hostState` is set, this client is that host: it publishes a retained online message, and registers the offline
 * message as its MQTT will.
 */
export class BrokerClient implements DeviceClient {
  readonly clientId: string;
  readonly remote: string;
  readonly user: undefined = undefined;
  /** A device's commands go to the client of its latest message, without a subscription by the device. */
  readonly takesOver = true;
  /** The client stands for unrelated devices, so it cannot log in as one of them. */
  readonly isPooled = true;
  /** The broker also delivers topics that belong to no device, which are not errors. */
  readonly hasOtherTopics = true;
  readonly devicesMax: number = Infinity;
  readonly #context: ComponentContext;
  readonly #connection: Connection;
  readonly #options: BrokerClientOptions;
  /** The MQTT connection. Its `machine` is the protocol state machine, whose output is written on `flush`. */
  readonly #mqtt: ClientConnection<WaitingCommand>;
  readonly #unsent = new Map<TransportMessage, WaitingCommand>();
  readonly #unconfirmed = new Set<WaitingCommand>();
  /** Messages that were passed to the gateway and are not acknowledged yet. MQTT requires acknowledgements in order. */
  readonly #unacknowledged: { readonly arrival: Arrival; isDone: boolean }[] = [];
  /** Messages that arrived while `#unacknowledged` was full. */
  readonly #backlog: Arrival[] = [];
  readonly #connectedAtMs: number;
  readonly #resends: ResendState = { mustResend: false };
  #handlers: DeviceClientHandlers | undefined;
  #retainedReader: RetainedReader | undefined;
  /**
   * The number of retained messages received with QoS 1. When it reaches `smallestBrokerQueue`, the broker's queue may
   * have overflowed, so a `RetainedReader` fetches all retained messages again on a second connection.
   */
  #retainedCount = 0;
  #isEnded = false;
  #isFlushScheduled = false;

  constructor(context: ComponentContext, connection: Connection, options: BrokerClientOptions) {
    const { clock, settings } = context;
    this.clientId = options.login.clientId;
    this.remote = connection.remote;
    this.#context = context;
    this.#connection = connection;
    this.#options = options;
    this.#connectedAtMs = clock.wallMs();
    const login = { ...options.login, will: this.#buildHostStateMessage(false) };
    const limits = {
      responseTimeoutMs: settings.connectTimeoutMs,
      inFlightMax: 1024,
      packetBytesMax: settings.messageBytesMax,
    };
    this.#mqtt = new ClientConnection(
      clock,
      connection,
      { ...limits, login },
      {
        connected: () => this.#onConnected(),
        message: (packet) => this.#onArrival(packet),
        skipped: ({ topic, qos, packetId }) => {
          context.reportRefusal(
            'malformed',
            this.remote,
            `a message of ${topic.slice(0, 200)} is larger than messageMax`,
          );
          this.#onArrival({ topic, qos, packetId });
        },
        published: (command, code) => this.#onPublished(command, code),
        subscribed: (_packetId, codes) => this.#onSubscribed(codes),
        failed: (_kind, reason) => this.#end('lost', reason),
        onActivity: () => this.#flush(),
        onClosed: () => this.#end('lost', 'the broker has closed the connection'),
      },
    );
    this.#mqtt.start();
  }

  get onlineForMs(): number | undefined {
    const { onlineForMs } = this.#context.settings;
    return onlineForMs === Infinity ? undefined : onlineForMs;
  }

  allows(): boolean {
    return true;
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = this.#options.route(this, handlers);
  }

  async send(message: TransportMessage): Promise<void> {
    if (this.#isEnded) throw new ClusterError('unavailable', 'the connection to the broker has ended');
    if (!/^[^+#\p{Cc}]{1,4096}$/u.test(message.topic)) {
      throw new ClusterError('invalid-value', 'the topic is not valid in MQTT');
    }
    if (this.#unsent.size >= unsentMax) throw new ClusterError('overloaded', 'the broker does not take its messages');
    this.#scheduleFlush();
    await new Promise<void>((resolve, reject) => void this.#unsent.set(message, { message, resolve, reject }));
  }

  withdraw(message: TransportMessage): boolean {
    this.#unsent.get(message)?.reject(new ClusterError('unavailable', 'the broker did not take the message'));
    return this.#unsent.delete(message);
  }

  /** Disconnecting one device does not close the connection, which the other devices still use. */
  close(reason: DisconnectReason): void {
    if (reason === 'stopping') this.#end(reason, 'the listener stops');
  }

  #onConnected(): void {
    const { filters, accept } = this.#options;
    accept(this);
    this.#mqtt.machine.subscribe(
      this.#context.clock.now(),
      filters.map((filter) => ({ filter, qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0 })),
    );
  }

  #onSubscribed(codes: readonly number[]): void {
    // MQTT reason codes from 0x80 on are failures.
    const refused = this.#options.filters.filter((_, index) => (codes[index] ?? 0x80) >= 0x80);
    const why = `the broker refuses the subscription to ${refused.join(', ')}`;
    if (refused.length === this.#options.filters.length) {
      this.#end('not-authorized', why);
      return;
    }
    if (refused.length > 0) this.#context.reportRefusal('requestsFailed', this.remote, why);
    this.#context.counters.clients = 1;
    this.#publishOnline();
  }

  /** Returns the Sparkplug message that announces this host as online or offline, if the protocol has one. */
  #buildHostStateMessage(isOnline: boolean): WillFields | undefined {
    const { hostState } = this.#options;
    return (
      hostState && {
        topic: hostState.topic,
        payload: hostState.write(isOnline, this.#connectedAtMs),
        qos: 1,
        retain: true,
        properties: {},
      }
    );
  }

  #publishOnline(): void {
    const state = this.#buildHostStateMessage(true);
    if (state === undefined) return;
    this.send({ ...state, headers: noHeaders }).catch((error: unknown) => {
      if (!this.#isEnded) this.#context.reportRefusal('requestsFailed', this.remote, errorText(error));
    });
  }

  #onPublished(command: WaitingCommand, code: number): void {
    this.#unconfirmed.delete(command);
    if (code === 0) command.resolve();
    else {
      const why = code < 0x80 ? 'no client subscribes to it' : describeServerCode(code);
      command.reject(new ClusterError('unavailable', `the broker did not deliver ${command.message.topic}: ${why}`));
    }
  }

  #onArrival(arrival: Arrival): void {
    this.#context.counters.received += 1;
    if (arrival.retain === true && arrival.qos > 0 && (this.#retainedCount += 1) === smallestBrokerQueue) {
      this.#readRetained();
    }
    const { hostState } = this.#options;
    // The broker may notice the loss of an earlier connection only now, and publish its will. That offline message
    // overwrites the online message of this connection, so publish the latter again.
    if (arrival.topic === hostState?.topic && arrival.payload !== undefined && hostState.saysOffline(arrival.payload)) {
      this.#publishOnline();
    }
    if (this.#unacknowledged.length < unacknowledgedMax && this.#backlog.length === 0) this.#handle(arrival);
    else this.#backlog.push({ ...arrival, payload: arrival.payload && Uint8Array.from(arrival.payload) });
  }

  #readRetained(): void {
    const { login, filters, dial } = this.#options;
    const onMessage = (packet: PublishPacket): void => {
      this.#onArrival(packet);
      if (this.#backlog.length > backlogMax) this.#retainedReader?.setBusy(true);
    };
    this.#retainedReader = new RetainedReader(this.#context, { login, filters, dial, onMessage });
    void this.#retainedReader.start();
  }

  #handle(arrival: Arrival): void {
    const { topic, payload, qos, retain: isRetained } = arrival;
    if (this.#isEnded) return;
    if (payload === undefined) this.#context.reportDrop(this.remote, `${topic} is above messageMax`);
    const resends = qos > 0 ? this.#resends : undefined;
    const outcome =
      payload === undefined
        ? 'payload-invalid'
        : (this.#handlers?.onMessage({ topic, payload, qos, headers: noHeaders, isRetained, resends }) ?? 'retry');
    const entry = { arrival, isDone: false };
    this.#unacknowledged.push(entry);
    if (typeof outcome === 'string') this.#finish(entry, outcome);
    else void outcome.then((resolved) => this.#finish(entry, resolved)).then(() => this.#scheduleFlush());
  }

  /** Marks a message as handled, and acknowledges all handled messages at the head of `#unacknowledged`. */
  #finish(entry: { readonly arrival: Arrival; isDone: boolean }, outcome: MessageOutcome): void {
    if (outcome === 'retry' && entry.arrival.qos > 0) {
      this.#end('overloaded', 'a message was not accepted, so the broker must send it again');
      return;
    }
    if (outcome === 'retry') this.#context.reportDrop(this.remote, `${entry.arrival.topic} was not accepted`);
    entry.isDone = true;
    for (let first = this.#unacknowledged[0]; first?.isDone === true; first = this.#unacknowledged[0]) {
      this.#unacknowledged.shift();
      this.#mqtt.machine.acknowledge(first.arrival);
    }
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#context.clock.afterTurn(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  /** Passes backlogged messages to the gateway, sends unsent commands, and pauses or resumes reading. */
  #flush(): void {
    const { clock, settings, counters } = this.#context;
    while (this.#unacknowledged.length < unacknowledgedMax) {
      const arrival = this.#backlog.shift();
      if (arrival === undefined) break;
      this.#handle(arrival);
    }
    if (this.#isEnded) return;
    this.#retainedReader?.setBusy(this.#backlog.length > backlogMax);
    const isFull = this.#connection.bufferedBytes > settings.bufferedBytesMax;
    for (const command of this.#unsent.values()) {
      if (isFull || this.#mqtt.machine.capacity <= 0) break;
      const { topic, payload, qos, retain = false } = command.message;
      this.#unsent.delete(command.message);
      this.#unconfirmed.add(command);
      counters.sent += 1;
      this.#mqtt.machine.publish(clock.now(), { topic, payload, qos: qos === 0 ? 0 : 1, retain }, command);
    }
    // Writes the output, and pauses reading while there is a backlog.
    this.#mqtt.flush(this.#backlog.length > 0, isFull);
  }

  #end(reason: DisconnectReason, why: string): void {
    if (this.#isEnded) return;
    const { counters } = this.#context;
    this.#isEnded = true;
    // Omit DISCONNECT if there is a host state, so that the broker publishes the will.
    if (this.#options.hostState === undefined) this.#mqtt.machine.disconnect();
    this.#mqtt.end();
    this.#retainedReader?.stop();
    counters.clients = 0;
    // Only QoS 0 messages count as dropped. The others are unacknowledged, so the broker can resend them.
    this.#context.reportDrop(this.remote, why, this.#backlog.splice(0).filter(({ qos }) => qos === 0).length);
    this.#handlers?.onClosed(reason);
    for (const message of this.#unsent.keys()) this.withdraw(message);
    for (const { reject } of this.#unconfirmed) reject(new ClusterError('link-lost', why));
    this.#options.onEnd(why);
  }
}

const unacknowledgedMax = 32;
/**
 * The smallest queue that common brokers have for a client, that of Mosquitto 1. A broker drops the QoS 1 messages that
 * do not fit. If fewer retained messages than this arrive, none can have been dropped.
 */
const smallestBrokerQueue = 100;
/**
 * Size of the backlog at which the `RetainedReader` pauses. It is large because a broker drops QoS 0 messages for a
 * client that does not read.
 */
const backlogMax = 10_000;
const unsentMax = 10_000;
