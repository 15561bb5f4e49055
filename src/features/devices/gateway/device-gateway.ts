import { addressToText } from '../../../base/address.ts';
import { assert } from '../../../base/assert.ts';
import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { LogFields, Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import type { BusApi } from '../../../cluster/bus/api.ts';
import type { DurablePublisher } from '../../../state/sinks/api.ts';
import type {
  DeviceClient,
  DeviceMessage,
  DeviceProtocol,
  DeviceRef,
  DeviceSession,
  MessageOutcome,
  NetworkComponent,
  Sessions,
  SubscribeOutcome,
} from '../api/device.ts';
import { movingMessage } from '../api/machine/reconnect-grace.ts';
import type { Products } from '../api/node-products.ts';
import type { DeviceLogEntry, PortReply } from '../api.ts';
import type { Startable } from '../../../base/lifecycle.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { type CommandRequest, DeviceCommands } from '../session/device-commands.ts';
import { DeviceServers } from './device-servers.ts';
import type { GatewayHost, Relay } from '../directory/gateway-host.ts';
import { nameToRef } from '../directory/device-name.ts';
import { DeviceInbox } from './device-inbox.ts';
import type { CheckLogin, InboxDeps } from './inbox-deps.ts';
import type { QueryDirectory } from '../session/directory-requests.ts';
import { DevicePublisher, type PublisherDeps } from '../session/device-publisher.ts';
import {
  createGatewayCounters,
  type GatewayCounters,
  type GatewayStats,
  type RefusedMessage,
} from '../session/gateway-counters.ts';
import { GuardedProtocol } from './guarded-protocol.ts';
import { OnlineDevices } from '../session/online-devices.ts';
import { read } from '../../../config/read.ts';
import { gatewayLimits, type GatewayOptions } from '../api/gateway-options.ts';
import { Revocations } from '../../../cluster/access/revocations.ts';
import { noQuotas, type Payer, type Quotas } from '../../../cluster/access/machine/quotas.ts';
import { Usage } from '../../../cluster/access/usage.ts';
import type { ServiceRequestHandler } from '../session/service-request-handler.ts';
import { findTimeField } from '../models/device-time.ts';
import { ClientCharges } from '../session/client-charges.ts';

/** Maximum wait of a stopping node for the replies to earlier commands. It covers the default timeout of a command. */
const repliesMsMax = 10_000;
/** Maximum wait for the replies to the last commands. It is short, because no device gets a command meanwhile. */
const lastRepliesMsMax = 2000;
/** Maximum wait of a stopping gateway for the backlogs of its clients. */
const backlogsMsMax = 5000;

/** The origin of a message: its client, and also its device if the caller knows it. */
interface Sender {
  readonly client: DeviceClient;
  readonly device?: DeviceRef | undefined;
}

export interface GatewayDeps extends Pick<PublisherDeps, 'history' | 'rolloutHooks' | 'acknowledgements'> {
  readonly bus: BusApi;
  /**
   * While it is durable, an acknowledgement means that all streams, rules and bridges that select the message
   * have it.
   */
  readonly durablePublisher?: DurablePublisher | undefined;
  readonly component: NetworkComponent;
  readonly protocol: DeviceProtocol;
  /** The session table. If the gateways of a node share it, a device has one session regardless of its transport. */
  readonly sessions: Sessions;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The device directory on this node, which admits devices, tracks their state and keeps their logs. */
  readonly host: GatewayHost;
  /** Product models for validation. If undefined, no value is checked. */
  readonly products?: Products;
  /** Checks the `login` items of the protocol. If undefined, every login is accepted. */
  readonly login?: CheckLogin;
  /** Serves the directory lookups of a protocol. If undefined, they find nothing. */
  readonly queryDirectory?: QueryDirectory;
  /** Serves the service requests of devices. If undefined, they get an empty response. */
  readonly services?: ServiceRequestHandler;
  /** Revocations of logins, by `product/id`. If undefined, a login lasts as long as its connection. */
  readonly revocations?: Revocations;
  /** Usage accounting of the node. If undefined, the gateway creates its own. */
  readonly usage?: Usage;
  /**
   * Returns who is charged for the devices of a user. Set by a broker, which counts connections and messages itself.
   */
  readonly payerOf?: ((user: string) => Payer) | undefined;
}

/**
 * Connects a network component, which runs one transport such as MQTT or TCP, and a device protocol, which decodes its
 * packets, to the bus. Messages of devices become events, and requests on the bus become commands to devices.
 *
 * The component accepts clients, and each client gets a `DeviceInbox` that decodes and publishes its messages. A client
 * can carry many devices, and a session ties one device to the client that gets its commands. `OnlineDevices` tracks
 * the sessions, and `DeviceCommands` the pending commands. This class wires them together, handles subscriptions, and
 * logs refusals. It can be started only once.
 *
 * A device is online from its first message, or from its subscription to its commands. A client that may act for a
 * device and subscribes to its commands takes it over from the previous client. A client that only sends messages for
 * the device, or may only read, never takes it over, on any node.
 */
export class DeviceGateway implements Startable {
  readonly partName: string;
  readonly #deps: GatewayDeps;
  readonly #protocol: GuardedProtocol;
  readonly #commands: DeviceCommands;
  /**
   * The clients that take the commands of many devices, such as another broker. A command for a device that has no
   * session here can borrow one of them.
   */
  readonly #servers: DeviceServers;
  /** The dependencies that all inboxes share. */
  readonly #inboxDeps: InboxDeps;
  readonly #devices: OnlineDevices;
  readonly #counters = createGatewayCounters();
  /** When a warning was last logged for each client. */
  readonly #warnedAt = new WeakMap<DeviceClient, number>();
  readonly #log: LimitedLog;
  /** The products for which `#warnOfIgnoredTime` has already logged its warning. */
  readonly #productsWarnedOfTime = new BoundedMap<string, true>(1000);
  #lastRefused: RefusedMessage | undefined;
  #started = false;
  /** Set by `drain`, so it shows that the node stops, and not only this gateway. */
  #isDraining = false;
  /**
   * The end of `drain`, or the time of a later command. The last wait counts from then, because the gateways of a node
   * stop one after the other, and their waits would otherwise add up.
   */
  #lastWaitFromMs = 0;
  #stopping: Promise<void> | undefined;

  constructor(deps: GatewayDeps, rawOptions: GatewayOptions = {}) {
    const options = read(gatewayLimits, rawOptions, { ownerName: 'a gateway', allowsUnknown: true });
    const { clock, random, logger, host, sessions } = deps;
    const counters = this.#counters;
    this.#deps = deps;
    this.#log = new LimitedLog(logger, clock);
    this.partName = `gateway ${deps.component.kind}`;
    const protocol = new GuardedProtocol(deps.protocol, logger);
    this.#protocol = protocol;
    this.#servers = new DeviceServers(protocol);
    this.#commands = new DeviceCommands(
      { clock, random, protocol, onIncompleteReply: (session) => this.#warnOfIncompleteReply(session) },
      {
        timeoutMs: options.commandTimeoutMs,
        perDeviceMax: options.commandsPerDeviceMax,
        pendingMax: options.commandsMax,
      },
    );
    const publisher = new DevicePublisher(
      {
        ...deps,
        reportDrop: (device, why) => host.reportDrop(device, why),
        counters,
        refuse: (sender, ...refused) => this.#refuse(sender, ...refused),
      },
      { level: options.acknowledge, timeoutMs: options.acknowledgeTimeoutMs },
    );
    const { usage = new Usage({ clock }), payerOf = (user) => toPayer(deps.component, user, options.quotas) } = deps;
    const charges = new ClientCharges({
      usage,
      sessions,
      payerOf,
      countsConnectionsAndMessages: deps.payerOf === undefined,
    });
    // A shared component is the node's MQTT broker, whose clients also use topics that belong to no device.
    const isBroker = deps.component.isShared === true;
    this.#devices = new OnlineDevices({
      charges,
      host,
      sessions,
      counters,
      command: (session, command) => this.#onCommand(session, command),
      onReply: (session, reply) => this.#onReply(session, reply),
      products: deps.products,
      pace: { hurry: (sender) => deps.durablePublisher?.pace?.hurry(sender) },
      isBroker,
      onFirstReport: (report) => this.#warnOfIgnoredTime(report),
      onGone: (session) => this.#commands.abandon(session),
    });
    this.#inboxDeps = {
      clock,
      charges,
      protocol,
      // Yields to the event loop, which needs both steps. A timer alone can fire in the same turn. `afterTurn` alone
      // would resume all waiting clients in one long callback.
      pause: () => new Promise((resolve) => clock.afterTurn(() => void clock.setTimer(clock.now(), resolve))),
      needsLogin: deps.protocol.needsLogin === true,
      isBroker,
      // On a broker, an ordinary topic can match the `{product}/{device}/…` topics of the JSON protocol by chance.
      hasOrdinaryTopics: isBroker && protocol.name.split('+').includes('json'),
      onResponseFailed: (client, error) => this.#onResponseFailed(client, error),
      sessions,
      devices: this.#devices,
      commands: this.#commands,
      publisher,
      counters,
      host,
      login: deps.login,
      queryDirectory: deps.queryDirectory,
      services: deps.services,
      revocations: deps.revocations ?? new Revocations(),
      refuse: (client, ...refused) => this.#refuse({ client }, ...refused),
    };
  }

  /** The current values of all counters. */
  get counters(): Readonly<GatewayCounters> {
    return { ...this.#counters, commandsPending: this.#commands.size, devices: this.#devices.size };
  }

  /** Returns the state of the gateway, for status output and metrics. */
  stats(): GatewayStats {
    return { counters: this.counters, network: this.#deps.component.stats?.() ?? {}, lastRefused: this.#lastRefused };
  }

  async start(): Promise<void> {
    assert(!this.#started, 'a gateway that was not started before');
    this.#started = true;
    this.#devices.start(this.#relay, this.#deps.component);
    try {
      await this.#deps.component.start((client) => this.#onClient(client));
    } catch (error) {
      this.#devices.stop();
      throw error;
    }
  }

  /**
   * Waits for the replies to the pending commands when the node stops, because a reply cannot follow its device to
   * another node. New commands are still sent, so that one slow device does not cut off all others.
   * @internal
   */
  async drain(limitMs: number): Promise<void> {
    this.#isDraining = true;
    await this.#awaitReplies(Math.min(limitMs, repliesMsMax));
    this.#lastWaitFromMs = this.#deps.clock.now();
  }

  async #awaitReplies(limitMs: number): Promise<void> {
    if (this.#commands.size > 0) await endsInTime(this.#deps.clock, limitMs, this.#commands.whenEnded());
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const leftMs = this.#lastWaitFromMs + lastRepliesMsMax - this.#deps.clock.now();
    if (this.#isDraining && leftMs > 0) await this.#awaitReplies(leftMs);
    if (this.#started) await this.#deps.component.stop();
    const backlogs = this.#devices.listBacklogs();
    if (backlogs.length > 0) await endsInTime(this.#deps.clock, backlogsMsMax, Promise.all(backlogs));
    this.#devices.stop();
  }

  #onClient(client: DeviceClient): void {
    this.#devices.add(client, this.#deps.clock.wallMs());
    const inbox = new DeviceInbox(this.#inboxDeps, client);
    const cancelExpiry = this.#closeAtLoginExpiry(client);
    // A client that also delivers topics of no device is another broker, which may take commands for many devices.
    if (client.hasOtherTopics === true) this.#servers.add(client, inbox);
    client.listen({
      inbox,
      onMessage: (message) => inbox.onMessage(message),
      isChecking: () => inbox.isWaiting,
      whenPublished: () => inbox.whenPublished(),
      isDevice: (device) => this.#devices.isDevice(device),
      onSubscribe: (filter, mayOnlyWatch = false) => this.#onSubscribe(client, inbox, filter, mayOnlyWatch),
      onSharedSubscribe: (filter) => (this.#grantFilter(client, inbox, filter) ? 'granted' : 'not-authorized'),
      // The filters of one device may overlap, so its session ends with the connection and not on unsubscribe.
      onUnsubscribe: (filter) => {
        const device = this.#protocol.findCommandTarget(filter, client);
        if (device !== undefined) inbox.takeovers.cancelTakeover(device);
      },
      onClosed: (reason) => {
        cancelExpiry?.();
        this.#servers.remove(client);
        inbox.close(() => this.#devices.remove(client, inbox.isRevoked ? 'kicked' : reason));
      },
    });
    inbox.start();
  }

  #closeAtLoginExpiry(client: DeviceClient): CancelTimer | undefined {
    const { clock } = this.#deps;
    // `pass` holds the details of the client's login, and `untilMs` is the wall-clock time at which the login expires.
    const untilMs = client.pass?.untilMs;
    if (untilMs === undefined) return undefined;
    // `majorityMs` is the wall-clock time according to most nodes, so a wrong local clock does not shift the expiry.
    const at = after(clock.now(), Math.max(0, untilMs - majorityMs(clock)));
    return clock.setTimer(at, () => client.close('not-authorized'));
  }

  /**
   * Authorizes a subscription and, if it is for the commands of one device, lets the client take that device over.
   * `mayBeObserver` means that the subscriber may be a mere observer of the commands.
   */
  #onSubscribe(client: DeviceClient, inbox: DeviceInbox, filter: string, mayBeObserver: boolean): SubscribeOutcome {
    const device = this.#protocol.findCommandTarget(filter, client);
    // Ask even if the filter names a device. A wildcard filter for a client's own commands can also match those of its
    // children, and `#grantFilter` then records the client as a route for them.
    const isGranted = this.#grantFilter(client, inbox, filter);
    if (device === undefined && isGranted) {
      this.#sendHostState(client, filter);
      return 'granted';
    }
    if (device === undefined || !inbox.allows({ device })) {
      const isBroker = this.#deps.component.isShared === true;
      if (device !== undefined || !isBroker) this.#counters.filtersRefused += 1;
      // In a broker, the client still gets an ordinary MQTT subscription, and merely does not become the device's
      // connection. That is normal for an observer, so only a standalone gateway logs the refusal.
      if (!isBroker) this.#onFilterRefused(client, filter, device);
      return 'not-authorized';
    }
    if (client.mayTakeOver?.(device, filter) !== false) return inbox.takeOver(device, mayBeObserver);
    // The client only observes the commands for now. It takes the device over with its first message for that device.
    inbox.takeovers.takeOverWithNextMessage(device);
    return 'granted';
  }

  /**
   * Whether the protocol allows the filter regardless of a device, for example for response topics. A granted wildcard
   * filter can match the commands of many devices, so the client is also added to `#servers`.
   */
  #grantFilter(client: DeviceClient, inbox: DeviceInbox, filter: string): boolean {
    const isGranted = this.#protocol.grantsFilter(filter, client);
    if (isGranted && /[+#]/.test(filter)) this.#servers.add(client, inbox);
    return isGranted;
  }

  /** Sends a command to a device that has no session here, through one of the clients in `#servers`. */
  readonly #relay: Relay = (device, route, portCommand) => {
    const command = {
      ...portCommand,
      via: route.via === undefined ? undefined : nameToRef(route.via),
      knownTopic: route.topic,
    };
    return this.#servers.borrow(device, route, command, (session) => this.#onCommand(session, command));
  };

  #onFilterRefused(client: DeviceClient, filter: string, device: DeviceRef | undefined): void {
    const reason = device === undefined ? 'it is for the commands of no device' : 'the client may not speak for it';
    this.#logDevice({ client }, 'refused', `${filter} ${reason}`);
    this.#warn(client, 'a device may not subscribe to a filter', { filter: filter.slice(0, 200), reason });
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
  #warnOfIncompleteReply({ device, client }: DeviceSession): void {
    const text = 'a reply had "more": true, and no further part followed';
    const remedy = 'if such a reply is complete, give the product replyParts: false';
    this.#warn(client, text, { device: `${device.product}/${device.id}`, remedy });
    this.#deps.host.log(device, 'dropped', `${text}; ${remedy}`);
  }

  /** Matches a reply to its pending command, which may have been sent on a temporary session from `#servers`. */
  #onReply(session: DeviceSession, reply: PortReply): void {
    const borrowed = this.#servers.findBorrowed(session.device);
    if (borrowed !== undefined && this.#commands.handleReply(borrowed, reply) === 'matched') return;
    const match = this.#commands.handleReply(session, reply);
    if (match !== 'late' && match !== 'unknown') return;
    this.#counters[match === 'late' ? 'repliesLate' : 'repliesUnknown'] += 1;
    const why = match === 'late' ? 'a reply came after the end of its command' : 'a reply has the id of no command';
    this.#deps.host.reportDrop(session.device, why);
  }

  #onResponseFailed(client: DeviceClient, error: unknown): void {
    const reason = errorText(error);
    this.#counters.answersFailed += 1;
    this.#logDevice({ client }, 'dropped', `a response was not sent: ${reason}`);
    this.#warn(client, 'a response to a device was not sent', { reason });
  }

  /**
   * Announces to a new subscriber that the application behind this gateway is online, for protocols whose devices wait
   * for that announcement (`hostState`). It is always "online", because the application is reachable whenever this
   * gateway is. Sending is deferred, because the subscription takes effect only after this call returns.
   */
  #sendHostState(client: DeviceClient, filter: string): void {
    const {
      clock,
      protocol: { hostState },
    } = this.#deps;
    // A pooled client is not one connection. It stands for unrelated devices, such as all HTTP requests of one user.
    if (hostState?.isInFilter(filter) !== true || client.isPooled === true || client.tenant !== undefined) return;
    clock.afterTurn(() => {
      const payload = hostState.write(true, clock.wallMs());
      client
        .send({ topic: hostState.topic, payload, qos: 1, retain: true, headers: {} })
        .catch((error: unknown) => this.#onResponseFailed(client, error));
    });
  }

  /** Counts and logs a refused message, and returns the outcome that the transport reports to the device. */
  #refuse(sender: Sender, topic: string, outcome: MessageOutcome, why: string): MessageOutcome {
    const { client } = sender;
    this.#counters.messagesRefused += 1;
    const { clientId, remote } = client;
    this.#lastRefused = { clientId, remote, topic, outcome, why, timeMs: this.#deps.clock.wallMs() };
    this.#logDevice(sender, outcome.endsWith('-invalid') ? 'unreadable' : 'refused', `${topic} ${why}`.trim());
    // A broker publishes a message on an unknown topic as an ordinary MQTT message.
    const isOrdinaryMqtt = outcome === 'topic-invalid' && this.#deps.component.isShared === true;
    const text = isOrdinaryMqtt ? 'an MQTT message did not become a device event' : 'a message of a device was refused';
    this.#warn(client, text, expectedAtStop({ topic, reason: why }, outcome === 'retry'));
    // With data no message may be lost, so return `retry`, which makes the device resend it. On `overloaded`,
    // some transports acknowledge the message or make the device discard it.
    return outcome === 'overloaded' && this.#deps.durablePublisher?.isDurable === true ? 'retry' : outcome;
  }

  /**
   * Writes to the log of a device. Without `device`, it uses the client's device, if the client carries exactly one.
   */
  #logDevice({ client, device }: Sender, kind: DeviceLogEntry['kind'], text: string): void {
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
  #warn(client: DeviceClient, text: string, fields: LogFields): void {
    const now = this.#deps.clock.now();
    if (client.isPooled !== true && now - (this.#warnedAt.get(client) ?? -Infinity) < 60_000) return;
    this.#warnedAt.set(client, now);
    this.#log.warn(text, { clientId: client.clientId, remote: client.remote, ...fields });
  }

  async #onCommand(session: DeviceSession, command: Omit<CommandRequest, 'session'>): Promise<unknown> {
    // Flush the client's reports that are being delayed for batching, so that they do not hold up the reply.
    this.#deps.durablePublisher?.pace?.hurry(session.client.clientId);
    this.#counters.commands += 1;
    try {
      if (this.#isDraining && this.#stopping !== undefined) throw new ClusterError('unavailable', movingMessage);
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

/**
 * Returns the account that is charged for a user's devices. Usage is counted per node under the account's name. A
 * gateway with quotas therefore puts its own address into that name. If it shared the account with another gateway, the
 * clients there would use up its quotas, or would reset its rate limit by charging the account with different limits.
 */
function toPayer(component: NetworkComponent, user: string, quotas: Quotas = noQuotas): Payer {
  const hasQuotas = Object.values(quotas).some((limit) => limit !== undefined);
  const gatewayPrefix = hasQuotas ? `${component.kind} ${addressToText(component.local)} ` : '';
  return { owner: `${gatewayPrefix}device login ${user}`.trim(), quotas };
}
