import { ClusterError } from '../../../core/errors.js';
import { LimitedLog } from '../../../core/limited-log.js';
import { Pending } from '../../../core/pending.js';
import { Alarm } from '../../../core/time/alarm.js';
import { type ClientEffects, ClientMachine } from '../../../io/mqtt/machine/client/client-machine.js';
import { type ClientLogin, serverCodeToText } from '../../../io/mqtt/machine/client/client-packets.js';
import type { BridgeContext, BridgeFailure, BridgeLink, BridgeMessage, ReceivedMessage } from '../api/bridge.js';
import type { Connection } from '../../../io/transport/connections.js';
import { MqttInbox } from './mqtt-inbox.js';
import { type LinkHistory, MqttOutbox, type Ticket } from './mqtt-outbox.js';
import type { MqttSettings } from './mqtt-settings.js';

interface LinkParts {
  readonly settings: MqttSettings;
  readonly context: BridgeContext;
  readonly login: ClientLogin;
  readonly history: LinkHistory;
  /** The name of shared subscriptions. */
  readonly group: string;
}

type Deliver = (batch: readonly ReceivedMessage[]) => Promise<void>;

const errorCodes = {
  refused: 'rejected',
  silent: 'deadline-exceeded',
  closed: 'link-lost',
  protocol: 'protocol',
} as const;
const busyInFlight = 256;
const bufferedBytesMax = 1024 * 1024;

/** Runs the MQTT client on a connection. */
export class MqttLink implements BridgeLink {
  readonly batchesMax = 4;
  readonly hasDeadlines = true;
  readonly #connection: Connection;
  readonly #parts: LinkParts;
  readonly #machine: ClientMachine<Ticket>;
  readonly #outbox: MqttOutbox;
  readonly #inbox: MqttInbox;
  readonly #alarm: Alarm;
  readonly #opened = new Pending();
  readonly #closed = new Pending();
  #deliver: Deliver | undefined;
  #error: ClusterError | undefined;
  #isOpen = false;
  #isDelivering = false;
  #isPaused = false;

  constructor(connection: Connection, parts: LinkParts) {
    const { settings, context, login, history } = parts;
    const { clock } = context;
    this.#connection = connection;
    this.#parts = parts;
    this.#outbox = new MqttOutbox(settings, history);
    this.#inbox = new MqttInbox(settings);
    if (settings.subscriptions.length === 0) this.#deliver = () => Promise.resolve();
    this.#machine = new ClientMachine(
      clock.now(),
      login,
      { ...settings, answerMs: context.connectTimeoutMs },
      this.#effects(),
    );
    // After the turn: if this process was busy, the answer may be waiting to be read.
    this.#alarm = new Alarm(clock, () => clock.afterTurn(() => this.#tick()));
    connection.listen({
      onBytes: (bytes) => {
        this.#machine.receive(clock.now(), bytes);
        if (!this.#isDelivering && this.#inbox.hasMessages) void this.#deliverAll();
        this.#run();
        // Servers confirm one by one. While they have enough to do, waking up for each answer only slows both sides.
        if (this.#machine.inFlight > busyInFlight && bytes.length < 2 * busyInFlight) connection.readLater?.();
      },
      onDrain: () => this.#run(),
      onClosed: (end) => {
        this.#fail(
          new ClusterError(end === 'destroyed' ? 'cancelled' : 'link-lost', 'the server has closed the connection'),
        );
        this.#closed.resolve();
      },
    });
    this.#run();
  }

  /** Resolves when the server has accepted the login and has shown that it goes on working. */
  get opened(): Promise<void> {
    return this.#opened.promise;
  }

  send(batch: readonly BridgeMessage[]): Promise<readonly BridgeFailure[]> {
    if (this.#error !== undefined) return Promise.reject(this.#error);
    const done = this.#outbox.add(batch);
    this.#run();
    return done;
  }

  receive(deliver: Deliver): Promise<void> {
    const { context, group } = this.#parts;
    this.#deliver = deliver;
    this.#machine.subscribe(context.clock.now(), this.#inbox.filters(context.parts > 1 ? group : undefined));
    void this.#deliverAll();
    this.#run();
    return Promise.resolve();
  }

  close(): Promise<void> {
    if (this.#error === undefined) {
      this.#machine.disconnect();
      this.#run();
      this.#end(new ClusterError('stopped', 'the link was closed'));
      this.#connection.end();
    }
    return this.#closed.promise;
  }

  #effects(): ClientEffects<Ticket> {
    const { context, settings, login } = this.#parts;
    const log = new LimitedLog(context.logger, context.clock);
    return {
      connected: () => this.#machine.ping(context.clock.now()),
      message: (packet) => this.#inbox.add(packet),
      skipped: (packet) => {
        log.warn('a bridge skips a message: raise conn_properties.maximum_packet_size', {
          client: login.clientId,
          topic: packet.topic,
        });
        this.#inbox.addSkipped(packet);
      },
      published: (ticket, code) => this.#outbox.answer(ticket, code),
      subscribed: (_packetId, codes) => {
        const index = codes.findIndex((code) => code >= 0x80);
        const refused = settings.subscriptions[index];
        if (refused !== undefined) {
          this.#fail(
            new ClusterError('rejected', `subscription ${refused.filter}: ${serverCodeToText(codes[index] ?? 0)}`),
          );
        }
      },
      failed: (kind, reason) => {
        const todo = login.isBridge === true ? '; set no_local_v4: false' : '; see proto_ver';
        this.#fail(new ClusterError(errorCodes[kind], reason.includes('version') ? reason + todo : reason));
      },
    };
  }

  #tick(): void {
    this.#machine.tick(this.#parts.context.clock.now(), this.#isPaused);
    this.#run();
  }

  #run(): void {
    if (this.#error !== undefined) return;
    const { clock } = this.#parts.context;
    const machine = this.#machine;
    if (!this.#isOpen && (!machine.isWaiting || this.#inbox.hasMessages)) {
      this.#isOpen = true;
      this.#opened.resolve();
    }
    if (this.#connection.bufferedBytes < bufferedBytesMax) this.#outbox.fill(clock.now(), clock.wallMs(), machine);
    const bytes = machine.takeOutput();
    if (bytes !== undefined) this.#connection.write(bytes);
    this.#alarm.set(machine.nextMs);
    if (this.#isPaused === this.#inbox.isFull) return;
    this.#isPaused = !this.#isPaused;
    if (this.#isPaused) this.#connection.pause();
    else this.#connection.resume();
  }

  async #deliverAll(): Promise<void> {
    const deliver = this.#deliver;
    if (deliver === undefined) return;
    this.#isDelivering = true;
    try {
      while (this.#error === undefined && this.#inbox.hasMessages) {
        const batch = this.#inbox.take();
        this.#run();
        await deliver(batch);
        for (const message of batch) this.#machine.acknowledge(message);
        this.#run();
      }
    } catch (error) {
      this.#fail(ClusterError.from(error, 'handler-failed'));
    }
    this.#isDelivering = false;
  }

  #fail(error: ClusterError): void {
    if (this.#error !== undefined) return;
    this.#end(error);
    this.#connection.destroy();
    // After the turn, so that batches which have just finished count as delivered.
    if (this.#isOpen) this.#parts.context.clock.afterTurn(() => this.#parts.context.onLost(error));
  }

  #end(error: ClusterError): void {
    this.#error = error;
    this.#alarm.stop();
    this.#opened.reject(error);
    this.#outbox.end(error, error.code === 'link-lost' ? this.#machine.oldest?.message : undefined);
  }
}
