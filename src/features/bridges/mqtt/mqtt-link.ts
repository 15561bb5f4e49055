import { ClusterError } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { Pending } from '../../../base/pending.ts';
import { type ClientLogin, describeServerCode } from '../../../io/mqtt/machine/client/client-packets.ts';
import type { BridgeContext, BridgeFailure, BridgeLink, BridgeMessage, ReceivedMessage } from '../api/bridge.ts';
import type { Connection } from '../../../io/transport/connections.ts';
import { MqttInbox } from './mqtt-inbox.ts';
import { type LinkHistory, MqttOutbox, type BatchEntry } from './mqtt-outbox.ts';
import { type MqttSettings, selectRetained } from './mqtt-settings.ts';
import { ClientConnection, type ClientOwner } from '../../../io/mqtt/client-connection.ts';

interface LinkParts {
  readonly settings: MqttSettings;
  readonly context: BridgeContext;
  readonly login: ClientLogin;
  readonly history: LinkHistory;
  /** Group name for shared subscriptions. */
  readonly group: string;
}

type Deliver = (batch: readonly ReceivedMessage[]) => Promise<void>;

const errorCodes = {
  refused: 'rejected',
  silent: 'deadline-exceeded',
  closed: 'link-lost',
  protocol: 'protocol',
} as const;
/** Number of unacknowledged messages above which reads from the socket are batched. */
const busyInFlight = 256;
/** Default size of a client's message queue in mosquitto and EMQX. */
const defaultServerQueueSize = 1000;
/**
 * Time after SUBSCRIBE in which retained messages are expected. Later messages with the retain flag are live ones that
 * have kept the flag.
 */
const retainedWithinMs = 30_000;
const bufferedBytesMax = 1024 * 1024;

/**
 * One connection of an MQTT bridge. It drives the MQTT client, publishes batches from an `MqttOutbox`, and acknowledges
 * the messages of an `MqttInbox` after they are delivered. The first error ends the link for good.
 */
export class MqttLink implements BridgeLink {
  readonly batchesMax = 4;
  readonly hasDeadlines = true;
  /** The Session Present flag of the server's CONNACK. */
  isSessionPresent = false;
  readonly #connection: Connection;
  readonly #parts: LinkParts;
  readonly #client: ClientConnection<BatchEntry>;
  readonly #outbox: MqttOutbox;
  readonly #inbox: MqttInbox;
  readonly #opened = new Pending();
  readonly #closed = new Pending();
  /** The configured filters of each SUBSCRIBE by packet id, so that an error can name the refused one. */
  readonly #requestedFilters = new Map<number, readonly string[]>();
  #deliver: Deliver | undefined;
  #error: ClusterError | undefined;
  #subscribedAt = -Infinity;
  #retainedCount = 0;
  #isOpen = false;
  #isDelivering = false;

  constructor(connection: Connection, parts: LinkParts) {
    const { settings, context, login, history } = parts;
    this.#connection = connection;
    this.#parts = parts;
    this.#outbox = new MqttOutbox(settings, history);
    this.#inbox = new MqttInbox(settings);
    // A bridge without subscriptions may still get messages from an old session. They are acknowledged and dropped.
    if (settings.subscriptions.length === 0) this.#deliver = () => Promise.resolve();
    const limits = { ...settings, login, responseTimeoutMs: context.connectTimeoutMs };
    this.#client = new ClientConnection(context.clock, connection, limits, this.#createClientHandlers());
    this.#client.start();
  }

  /** Resolves when the server has accepted the login, and has then responded to a ping or sent a message. */
  get opened(): Promise<void> {
    return this.#opened.promise;
  }

  send(batch: readonly BridgeMessage[]): Promise<readonly BridgeFailure[]> {
    if (this.#error !== undefined) return Promise.reject(this.#error);
    const done = this.#outbox.add(batch);
    this.#pump();
    return done;
  }

  /**
   * Subscribes and starts delivery. Subscribing fetches the server's retained messages, so a subscription that overlaps
   * newer retained messages in the queues waits until those are sent.
   */
  async receive(deliver: Deliver): Promise<void> {
    const { context, settings } = this.#parts;
    const waiting = await context.findRetained?.(selectRetained(settings, this.#inbox.topicFilters));
    const isDeferred = this.#inbox.findSubscriptionsToDefer(waiting);
    this.#inbox.setOutdated(waiting?.topics);
    this.#deliver = deliver;
    void this.#deliverAll();
    this.#subscribe((index) => isDeferred[index] !== true);
    await waiting?.sent;
    if (this.#error !== undefined) return;
    this.#inbox.setOutdated(undefined);
    this.#subscribe((index) => isDeferred[index] === true);
  }

  close(): Promise<void> {
    if (this.#error === undefined) {
      this.#client.machine.disconnect();
      this.#end(new ClusterError('stopped', 'the link was closed'));
      this.#client.end();
    }
    return this.#closed.promise;
  }

  #subscribe(isDue: (index: number) => boolean): void {
    const { context, group } = this.#parts;
    const filters = this.#inbox.filters(context.parts > 1 ? group : undefined).filter((_, index) => isDue(index));
    if (this.#error !== undefined || filters.length === 0) return;
    this.#subscribedAt = context.clock.now();
    const configuredFilters = this.#parts.settings.subscriptions.flatMap(({ filter }, index) =>
      isDue(index) ? filter : [],
    );
    this.#requestedFilters.set(this.#client.machine.subscribe(context.clock.now(), filters), configuredFilters);
    this.#pump();
  }

  #createClientHandlers(): ClientOwner<BatchEntry> {
    const { context, login } = this.#parts;
    const log = new LimitedLog(context.logger, context.clock);
    return {
      // Called after the client has processed an event of the socket, such as a read of `readBytes`.
      onActivity: (readBytes) => {
        if (!this.#isDelivering && this.#inbox.hasMessages) void this.#deliverAll();
        this.#pump();
        // Servers acknowledge messages one at a time. While many are in flight, waking up for each acknowledgement only
        // slows both sides.
        const isSmallRead = readBytes > 0 && readBytes < 2 * busyInFlight;
        if (isSmallRead && this.#client.machine.inFlight > busyInFlight) this.#connection.readLater?.();
      },
      onClosed: (end) => {
        this.#fail(
          new ClusterError(end === 'destroyed' ? 'cancelled' : 'link-lost', 'the server has closed the connection'),
        );
        this.#closed.resolve();
      },
      connected: ({ sessionPresent }) => {
        this.isSessionPresent = sessionPresent;
        this.#client.machine.ping(context.clock.now());
      },
      message: (packet) => {
        if (packet.retain && packet.qos > 0 && (this.#retainedCount += 1) === defaultServerQueueSize) {
          this.#warnOfRetained();
        }
        this.#inbox.add(packet);
      },
      skipped: (packet) => {
        log.warn('a bridge skips a message: raise conn_properties.maximum_packet_size', {
          client: login.clientId,
          topic: packet.topic,
        });
        this.#inbox.addSkipped(packet);
      },
      published: (entry, code) => this.#outbox.onAcknowledgement(entry, code),
      subscribed: (packetId, codes) => {
        const index = codes.findIndex((code) => code >= 0x80);
        const refused = this.#requestedFilters.get(packetId)?.[index];
        if (refused !== undefined) {
          this.#fail(new ClusterError('rejected', `subscription ${refused}: ${describeServerCode(codes[index] ?? 0)}`));
        }
      },
      failed: (kind, reason) => {
        const hint = login.isBridge === true ? '; set no_local_v4: false' : '; see proto_ver';
        this.#fail(new ClusterError(errorCodes[kind], reason.includes('version') ? reason + hint : reason));
      },
    };
  }

  /**
   * Warns when the retained messages fill a typical server queue, because MQTT does not report dropped messages to a
   * client.
   */
  #warnOfRetained(): void {
    const { context, login } = this.#parts;
    if (context.clock.now() - this.#subscribedAt > retainedWithinMs) return;
    context.logger.warn(
      'a bridge may miss retained messages, because a server drops those that do not fit into its queue: raise its max_queued_messages, or subscribe with qos 0',
      { client: login.clientId, received: defaultServerQueueSize },
    );
  }

  /**
   * Advances the link: reports it as open once the server has responded, publishes what fits, and writes to the socket.
   * Reading pauses while the inbox is full.
   */
  #pump(): void {
    if (this.#error !== undefined) return;
    const { clock } = this.#parts.context;
    const { machine } = this.#client;
    if (!this.#isOpen && (!machine.isWaiting || this.#inbox.hasMessages)) {
      this.#isOpen = true;
      this.#opened.resolve();
    }
    if (this.#connection.bufferedBytes < bufferedBytesMax) {
      this.#outbox.publishPending(clock.now(), clock.wallMs(), machine);
    }
    this.#client.flush(this.#inbox.isFull);
  }

  async #deliverAll(): Promise<void> {
    const deliver = this.#deliver;
    if (deliver === undefined) return;
    this.#isDelivering = true;
    try {
      while (this.#error === undefined && this.#inbox.hasMessages) {
        const batch = this.#inbox.take();
        this.#pump();
        await deliver(batch);
        for (const message of batch) this.#client.machine.acknowledge(message);
        this.#pump();
      }
    } catch (error) {
      this.#fail(ClusterError.from(error, 'handler-failed'));
    }
    this.#isDelivering = false;
  }

  #fail(error: ClusterError): void {
    if (this.#error !== undefined) return;
    this.#end(error);
    this.#client.destroy();
    // Deferred, so that batches that have just finished count as delivered.
    if (this.#isOpen) this.#parts.context.clock.afterTurn(() => this.#parts.context.onLost(error));
  }

  #end(error: ClusterError): void {
    this.#error = error;
    this.#opened.reject(error);
    this.#outbox.end(error, error.code === 'link-lost' ? this.#client.machine.oldest?.message : undefined);
  }
}
