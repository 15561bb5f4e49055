import type { Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { LogFields, Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { Payer } from '../../../cluster/access/machine/quotas.ts';
import { Revocations } from '../../../cluster/access/revocations.ts';
import { Usage } from '../../../cluster/access/usage.ts';
import type { BusApi } from '../../../cluster/bus/api.ts';
import type { Resolved } from '../../../config/field.ts';
import type { DurablePublisher } from '../../../state/sinks/api.ts';
import type { DeviceMessage, DeviceRef, MessageOutcome } from '../api/device.ts';
import type { gatewayLimits } from '../api/gateway-options.ts';
import { movingMessage } from '../api/machine/reconnect-grace.ts';
import type { Products } from '../api/node-products.ts';
import type { DeviceLogEntry, PortReply } from '../api.ts';
import type { GatewayHost } from '../directory/gateway-host.ts';
import { findTimeField } from '../models/device-time.ts';
import { ClientCharges } from './client-charges.ts';
import { type CommandDeps, type CommandRequest, DeviceCommands } from './device-commands.ts';
import { DevicePublisher, type PublisherDeps } from './device-publisher.ts';
import type { QueryDirectory } from './directory-requests.ts';
import { createGatewayCounters, type GatewayCounters, type RefusedMessage } from './gateway-counters.ts';
import type { CheckLogin, InboxDeps } from './inbox-deps.ts';
import { OnlineDevices } from './online-devices.ts';
import type { ServiceRequestHandler } from './service-request-handler.ts';
import type { Session, SessionClient } from './session-client.ts';
import type { SessionTable } from './session-table.ts';

/** Maximum wait of a stopping node for the replies to earlier commands. It covers the default timeout of a command. */
const repliesMsMax = 10_000;
/** Maximum wait for the replies to the last commands. It is short, because no device gets a command meanwhile. */
const lastRepliesMsMax = 2000;
/** Maximum wait of a stopping hub for the backlogs of its clients. */
const backlogsMsMax = 5000;

/** The origin of a message: its client, and also its device if the caller knows it. */
interface Sender {
  readonly client: SessionClient;
  readonly device?: DeviceRef | undefined;
  readonly isLogin?: boolean;
}

/** The parts of a node that its hubs use. */
export interface SessionDeps extends Pick<PublisherDeps, 'history' | 'rolloutHooks' | 'acknowledgements'> {
  readonly bus: BusApi;
  /**
   * While it is durable, an acknowledgement means that all streams, rules and bridges that select the message
   * have it.
   */
  readonly durablePublisher?: DurablePublisher | undefined;
  /** The session table. If the hubs of a node share it, a device has one session regardless of its transport. */
  readonly sessions: SessionTable;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The device directory on this node, which admits devices, tracks their state and keeps their logs. */
  readonly host: GatewayHost;
  /** Product models for validation. If undefined, no value is checked. */
  readonly products?: Products;
  /** Checks the logins of devices. If undefined, every login is accepted. */
  readonly login?: CheckLogin;
  /** Serves the directory lookups of a protocol. If undefined, they find nothing. */
  readonly queryDirectory?: QueryDirectory;
  /** Serves the service requests of devices. If undefined, they get an empty response. */
  readonly services?: ServiceRequestHandler;
  /** Revocations of logins, by `product/id`. If undefined, a login lasts as long as its connection. */
  readonly revocations?: Revocations;
  /** Usage accounting of the node. If undefined, the hub creates its own. */
  readonly usage?: Usage;
}

/** How the clients of a hub behave. */
export interface ClientKind extends Pick<InboxDeps, 'needsLogin' | 'isBroker' | 'hasOrdinaryTopics'> {
  /** Returns who is charged for a user. */
  readonly payerOf: (user: string) => Payer;
  /** False in a broker, which counts connections and messages itself. */
  readonly countsConnectionsAndMessages: boolean;
  readonly prepareCommand: CommandDeps['prepare'];
  /** Returns the temporary session on which a device without a connection has got a command. */
  readonly findBorrowed?: (device: DeviceRef) => Session | undefined;
}

/**
 * The sessions of one way into a node: a gateway, or the program's own calls of `devices.connect`. Each of its clients
 * gets a `SessionInbox` with `inboxDeps`. `OnlineDevices` tracks the sessions, and `DeviceCommands` the pending commands.
 * This class wires them together, logs refusals, and lets commands and requests finish when the node stops.
 */
export class SessionHub {
  /** The dependencies that all inboxes share. */
  readonly inboxDeps: InboxDeps;
  lastRefused: RefusedMessage | undefined;
  readonly #deps: SessionDeps;
  readonly #kind: ClientKind;
  readonly #commands: DeviceCommands;
  readonly #devices: OnlineDevices;
  readonly #counters = createGatewayCounters();
  readonly #openRequests = new Set<Promise<unknown>>();
  /** When a warning was last logged for each client. */
  readonly #warnedAt = new WeakMap<SessionClient, number>();
  readonly #log: LimitedLog;
  /** The products for which `#warnOfIgnoredTime` has already logged its warning. */
  readonly #productsWarnedOfTime = new BoundedMap<string, true>(1000);
  /** Set by `drain`, so it shows that the node stops, and not only this hub. */
  #isDraining = false;
  #isStopping = false;
  /**
   * The end of `drain`, or the time of a later command. The last wait counts from then, because the hubs of a node stop
   * one after the other, and their waits would otherwise add up.
   */
  #lastWaitFromMs = 0;

  constructor(deps: SessionDeps, kind: ClientKind, limits: Resolved<typeof gatewayLimits>) {
    const { clock, random, logger, host, sessions, products, usage = new Usage({ clock }) } = deps;
    const { needsLogin, isBroker, hasOrdinaryTopics, payerOf, countsConnectionsAndMessages } = kind;
    const counters = this.#counters;
    this.#deps = deps;
    this.#kind = kind;
    this.#log = new LimitedLog(logger, clock);
    this.#commands = new DeviceCommands(
      {
        clock,
        random,
        prepare: kind.prepareCommand,
        onIncompleteReply: (session) => this.#warnOfIncompleteReply(session),
      },
      { timeoutMs: limits.commandTimeoutMs, perDeviceMax: limits.commandsPerDeviceMax, pendingMax: limits.commandsMax },
    );
    const publisher = new DevicePublisher(
      {
        ...deps,
        reportDrop: (device, why) => host.reportDrop(device, why),
        counters,
        refuse: (sender, ...refused) => this.#refuse(sender, ...refused),
      },
      { level: limits.acknowledge, timeoutMs: limits.acknowledgeTimeoutMs },
    );
    const charges = new ClientCharges({ usage, sessions, payerOf, countsConnectionsAndMessages });
    this.#devices = new OnlineDevices({
      charges,
      host,
      sessions,
      counters,
      command: (session, command) => this.command(session, command),
      onReply: (session, reply) => this.#onReply(session, reply),
      products,
      pace: { hurry: (sender) => deps.durablePublisher?.pace?.hurry(sender) },
      isBroker,
      onFirstReport: (report) => this.#warnOfIgnoredTime(report),
      onGone: (session) => this.#commands.abandon(session),
    });
    this.inboxDeps = {
      clock,
      charges,
      products,
      // Yields to the event loop, which needs both steps. A timer alone can fire in the same turn. `afterTurn` alone
      // would resume all waiting clients in one long callback.
      pause: () => new Promise((resolve) => clock.afterTurn(() => void clock.setTimer(clock.now(), resolve))),
      needsLogin,
      isBroker,
      hasOrdinaryTopics,
      sessions,
      devices: this.#devices,
      commands: this.#commands,
      publisher,
      counters,
      openRequests: this.#openRequests,
      host,
      login: deps.login,
      queryDirectory: deps.queryDirectory,
      services: deps.services,
      revocations: deps.revocations ?? new Revocations(),
      refuse: (client, ...refused) => this.#refuse({ client }, ...refused),
      refuseLogin: (client, topic, why) => this.#refuse({ client, isLogin: true }, topic, 'not-authorized', why),
    };
  }

  /** The current values of all counters. */
  get counters(): Readonly<GatewayCounters> {
    return { ...this.#counters, commandsPending: this.#commands.size, devices: this.#devices.size };
  }

  /**
   * Waits for the pending commands and requests when the node stops, because a reply or a response cannot follow its
   * device to another node. New commands are still sent, so that one slow device does not cut off all others.
   */
  async drain(limitMs: number): Promise<void> {
    this.#isDraining = true;
    await this.#awaitExchanges(Math.min(limitMs, repliesMsMax));
    this.#lastWaitFromMs = this.#deps.clock.now();
  }

  async #awaitExchanges(limitMs: number): Promise<void> {
    if (this.#commands.size + this.#openRequests.size === 0) return;
    const { clock } = this.#deps;
    // The pause lets the last responses reach their clients.
    const responded = this.#openRequests.size > 0 && Promise.allSettled(this.#openRequests).then(this.inboxDeps.pause);
    await endsInTime(clock, limitMs, Promise.all([this.#commands.whenEnded(), responded]));
  }

  /** Ends all sessions. `disconnect` closes the clients, after the last replies. */
  async stop(disconnect: () => Promise<unknown>): Promise<void> {
    const { clock } = this.#deps;
    this.#isStopping = true;
    const leftMs = this.#lastWaitFromMs + lastRepliesMsMax - clock.now();
    if (this.#isDraining && leftMs > 0) await this.#awaitExchanges(leftMs);
    await disconnect();
    const backlogs = this.#devices.listBacklogs();
    if (backlogs.length > 0) await endsInTime(clock, backlogsMsMax, Promise.all(backlogs));
    this.#devices.stop();
  }

  /** Warns once per product if a report has a field that looks like a timestamp, but the model does not declare it. */
  #warnOfIgnoredTime({ device, properties, timeMs }: DeviceMessage & { readonly kind: 'report' }): void {
    const { product } = device;
    const field = timeMs === undefined ? findTimeField(properties) : undefined;
    if (field === undefined || this.#productsWarnedOfTime.get(product) === true) return;
    const model = this.#deps.products?.find(product)?.model;
    if (model?.timeField !== undefined || model?.properties?.[field] !== undefined) return;
    this.#productsWarnedOfTime.set(product, true);
    const remedy = `give the product timeField: ${field}, or list ${field} among its properties`;
    const text = 'reports get the time of their arrival, although a field has a time';
    this.#log.warn(text, { device: `${product}/${device.id}`, field, remedy });
    this.#deps.host.log(device, 'dropped', `the time in ${field}; ${remedy}`);
  }

  /** Warns that a command failed because its only reply announced further parts, which never arrived. */
  #warnOfIncompleteReply({ device, client }: Session): void {
    const text = 'a reply had "more": true, and no further part followed';
    const remedy = 'if such a reply is complete, give the product replyParts: false';
    this.warn(client, text, { device: `${device.product}/${device.id}`, remedy });
    this.#deps.host.log(device, 'dropped', `${text}; ${remedy}`);
  }

  /** Matches a reply to its pending command, which may have been sent on a temporary session. */
  #onReply(session: Session, reply: PortReply): void {
    const borrowed = this.#kind.findBorrowed?.(session.device);
    if (borrowed !== undefined && this.#commands.handleReply(borrowed, reply) === 'matched') return;
    const match = this.#commands.handleReply(session, reply);
    if (match !== 'late' && match !== 'unknown') return;
    this.#counters[match === 'late' ? 'repliesLate' : 'repliesUnknown'] += 1;
    const why = match === 'late' ? 'a reply came after the end of its command' : 'a reply has the id of no command';
    this.#deps.host.reportDrop(session.device, why);
  }

  /** Counts and logs a refused message, and returns the outcome that the transport reports to the device. */
  #refuse(sender: Sender, topic: string, outcome: MessageOutcome, why: string): MessageOutcome {
    const { client } = sender;
    this.#counters.messagesRefused += 1;
    client.onRefused?.(outcome, why);
    const { clientId, remote } = client;
    this.lastRefused = { clientId, remote, topic, outcome, why, timeMs: this.#deps.clock.wallMs() };
    this.logDevice(sender, outcome.endsWith('-invalid') ? 'unreadable' : 'refused', `${topic} ${why}`.trim());
    // With data no message may be lost, so return `retry`, which makes the device resend it. On `overloaded`,
    // some transports acknowledge the message or make the device discard it.
    const result = outcome === 'overloaded' && this.#deps.durablePublisher?.isDurable === true ? 'retry' : outcome;
    const fields = topic === '' ? { reason: why } : { topic, reason: why };
    this.warn(client, this.#describeRefusal(sender, result), expectedAtStop(fields, outcome === 'retry'));
    return result;
  }

  #describeRefusal({ isLogin }: Sender, outcome: MessageOutcome): string {
    if (isLogin === true) return 'the login of a device was refused';
    if (outcome === 'retry') return 'a message of a device is not accepted yet, and needs a retry';
    // A broker publishes a message on an unknown topic as an ordinary MQTT message.
    const isOrdinaryMqtt = outcome === 'topic-invalid' && this.#kind.isBroker;
    return isOrdinaryMqtt ? 'an MQTT message did not become a device event' : 'a message of a device was refused';
  }

  /**
   * Writes to the log of a device. Without `device`, it uses the client's device, if the client carries exactly one.
   */
  logDevice({ client, device }: Sender, kind: DeviceLogEntry['kind'], text: string): void {
    const { sessions, host } = this.#deps;
    if (device !== undefined) {
      host.log(device, kind, text);
      return;
    }
    // An anonymous pooled client stands for any sender, so its sessions do not identify the device.
    const [session, other] = client.isPooled === true && client.user === undefined ? [] : sessions.of(client);
    if (session !== undefined && other === undefined) host.log(session.device, kind, text);
  }

  /**
   * Logs at most one warning per minute and connection, because a device that makes a mistake repeats it in every
   * message.
   */
  warn(client: SessionClient, text: string, fields: LogFields): void {
    const now = this.#deps.clock.now();
    if (client.isPooled !== true && now - (this.#warnedAt.get(client) ?? -Infinity) < 60_000) return;
    this.#warnedAt.set(client, now);
    this.#log.warn(text, { clientId: client.clientId, remote: client.remote, ...fields });
  }

  /** Checks a command against the model of its product, sends it, and resolves with the reply. */
  async command(session: Session, command: Omit<CommandRequest, 'session'>): Promise<unknown> {
    // Flush the client's reports that are being delayed for batching, so that they do not hold up the reply.
    this.#deps.durablePublisher?.pace?.hurry(session.client.clientId);
    this.#counters.commands += 1;
    try {
      if (this.#isDraining && this.#isStopping) throw new ClusterError('unavailable', movingMessage);
      if (this.#isDraining) this.#lastWaitFromMs = this.#deps.clock.now();
      const product = this.#deps.products?.find(session.device.product);
      const checked = product?.checkCommand(command.name, command.input);
      if (checked?.isRefused === true) {
        throw new ClusterError('invalid-value', checked.why ?? 'the model refuses the command');
      }
      // `via` is the parent device that carries the messages of this device, if any.
      const via = this.#devices.find(session)?.via;
      const output = await this.#commands.run({
        session,
        via,
        ...command,
        replyParts: product?.model.replyParts,
        input: checked === undefined ? command.input : checked.value,
      });
      this.#counters.commandsAnswered += 1;
      return output;
    } catch (error) {
      this.#counters.commandsFailed += 1;
      throw error;
    }
  }
}
