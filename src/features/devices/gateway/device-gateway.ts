import { addressToText } from '../../../base/address.ts';
import { assert } from '../../../base/assert.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import type { Startable } from '../../../base/lifecycle.ts';
import { noQuotas, type Payer, type Quotas } from '../../../cluster/access/machine/quotas.ts';
import { read } from '../../../config/read.ts';
import type {
  DeviceClient,
  DeviceCommand,
  DeviceProtocol,
  DeviceRef,
  NetworkComponent,
  SubscribeOutcome,
} from '../api/device.ts';
import { gatewayLimits, type GatewayOptions } from '../api/gateway-options.ts';
import { nameToRef } from '../directory/device-name.ts';
import type { Relay } from '../directory/gateway-host.ts';
import type { PreparedCommand } from '../session/device-commands.ts';
import type { GatewayCounters, GatewayStats } from '../session/gateway-counters.ts';
import type { Session, SessionClient } from '../session/session-client.ts';
import { type SessionDeps, SessionHub } from '../session/session-hub.ts';
import { SessionInbox } from '../session/session-inbox.ts';
import { DeviceServers } from './device-servers.ts';
import { GuardedProtocol } from './guarded-protocol.ts';
import { ProtocolInbox, type ProtocolInboxDeps } from './protocol-inbox.ts';

export interface GatewayDeps extends SessionDeps {
  readonly component: NetworkComponent;
  readonly protocol: DeviceProtocol;
  /**
   * Returns who is charged for the devices of a user. Set by a broker, which counts connections and messages itself.
   */
  readonly payerOf?: ((user: string) => Payer) | undefined;
}

/**
 * Connects a network component, which runs one transport such as MQTT or TCP, to the session layer. A device protocol
 * turns the messages of each client into values (`ProtocolInbox`), and commands into messages. It can be started only
 * once.
 *
 * A device is online from its first message, or from its subscription to its commands. A client that may act for a
 * device and subscribes to its commands takes it over from the previous client. A client that only sends messages for
 * the device, or may only read, never takes it over, on any node.
 */
export class DeviceGateway implements Startable {
  readonly partName: string;
  readonly #deps: GatewayDeps;
  readonly #protocol: GuardedProtocol;
  readonly #hub: SessionHub;
  /**
   * The clients that take the commands of many devices, such as another broker. A command for a device that has no
   * session here can borrow one of them.
   */
  readonly #servers: DeviceServers;
  readonly #inboxDeps: ProtocolInboxDeps;
  #started = false;
  #stopping: Promise<void> | undefined;

  constructor(deps: GatewayDeps, rawOptions: GatewayOptions = {}) {
    const options = read(gatewayLimits, rawOptions, { ownerName: 'a gateway', allowsUnknown: true });
    const protocol = new GuardedProtocol(deps.protocol, deps.logger);
    // A shared component is the node's MQTT broker, whose clients also use topics that belong to no device.
    const isBroker = deps.component.isShared === true;
    this.partName = `gateway ${deps.component.kind}`;
    this.#deps = deps;
    this.#protocol = protocol;
    this.#servers = new DeviceServers(protocol);
    this.#hub = new SessionHub(
      deps,
      {
        needsLogin: deps.protocol.needsLogin === true,
        isBroker,
        // On a broker, an ordinary topic can match the `{product}/{device}/…` topics of the JSON protocol by chance.
        hasOrdinaryTopics: isBroker && protocol.name.split('+').includes('json'),
        payerOf: deps.payerOf ?? ((user) => toPayer(deps.component, user, options.quotas)),
        countsConnectionsAndMessages: deps.payerOf === undefined,
        prepareCommand: (command, { session }) => this.#encode(command, session),
        findBorrowed: (device) => this.#servers.findBorrowed(device),
      },
      options,
    );
    this.#inboxDeps = {
      ...this.#hub.inboxDeps,
      protocol,
      onResponseFailed: (client, error) => this.#onResponseFailed(client, error),
    };
  }

  /** The current values of all counters. */
  get counters(): Readonly<GatewayCounters> {
    return this.#hub.counters;
  }

  /** Returns the state of the gateway, for status output and metrics. */
  stats(): GatewayStats {
    return {
      counters: this.counters,
      network: this.#deps.component.stats?.() ?? {},
      lastRefused: this.#hub.lastRefused,
    };
  }

  async start(): Promise<void> {
    assert(!this.#started, 'a gateway that was not started before');
    this.#started = true;
    this.#inboxDeps.devices.start(this.#relay, this.#deps.component);
    try {
      await this.#deps.component.start((client) => this.#onClient(client));
    } catch (error) {
      this.#inboxDeps.devices.stop();
      throw error;
    }
  }

  /** @internal */
  drain(limitMs: number): Promise<void> {
    return this.#hub.drain(limitMs);
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#hub.stop(async () => this.#started && this.#deps.component.stop());
    return this.#stopping;
  }

  #onClient(client: DeviceClient): void {
    const inbox = new SessionInbox(this.#inboxDeps, client);
    const decoder = new ProtocolInbox(this.#inboxDeps, client, inbox);
    // A client that also delivers topics of no device is another broker, which may take commands for many devices.
    if (client.hasOtherTopics === true) this.#servers.add(client, inbox);
    client.listen({
      inbox,
      onMessage: (message) => decoder.onMessage(message),
      isChecking: () => inbox.order.tail !== undefined,
      whenPublished: () => inbox.order.whenPublished(),
      isDevice: (device) => this.#inboxDeps.devices.isDevice(device),
      onSubscribe: (filter, mayOnlyWatch = false) => this.#onSubscribe(client, inbox, filter, mayOnlyWatch),
      onSharedSubscribe: (filter) => (this.#grantFilter(client, inbox, filter) ? 'granted' : 'not-authorized'),
      // The filters of one device may overlap, so its session ends with the connection and not on unsubscribe.
      onUnsubscribe: (filter) => {
        const device = this.#protocol.findCommandTarget(filter, client);
        if (device !== undefined) inbox.takeovers.cancelTakeover(device);
      },
      onClosed: (reason) => {
        this.#servers.remove(client);
        inbox.close(reason);
      },
    });
    inbox.start();
  }

  /**
   * Authorizes a subscription and, if it is for the commands of one device, lets the client take that device over.
   * `mayBeObserver` means that the subscriber may be a mere observer of the commands.
   */
  #onSubscribe(client: DeviceClient, inbox: SessionInbox, filter: string, mayBeObserver: boolean): SubscribeOutcome {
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
      if (device !== undefined || !isBroker) this.#inboxDeps.counters.filtersRefused += 1;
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
  #grantFilter(client: DeviceClient, inbox: SessionInbox, filter: string): boolean {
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
    return this.#servers.borrow(device, route, command, (session) => this.#hub.command(session, command));
  };

  #onFilterRefused(client: DeviceClient, filter: string, device: DeviceRef | undefined): void {
    const reason = device === undefined ? 'it is for the commands of no device' : 'the client may not speak for it';
    this.#hub.logDevice({ client }, 'refused', `${filter} ${reason}`);
    this.#hub.warn(client, 'a device may not subscribe to a filter', { filter: filter.slice(0, 200), reason });
  }

  #encode(command: DeviceCommand, { device, client }: Session): PreparedCommand {
    const message = this.#protocol.encode(device, command, toDeviceClient(client));
    if ('fault' in message) throw new ClusterError('invalid-value', `command ${command.name}: ${message.why}`);
    return {
      reply: message.reply,
      commandId: message.commandId,
      timeoutMs: message.timeoutMs,
      send: (holder) => toDeviceClient(holder).send(message),
      withdraw: (holder) => toDeviceClient(holder).withdraw?.(message) === true,
    };
  }

  #onResponseFailed(client: DeviceClient, error: unknown): void {
    const reason = errorText(error);
    this.#inboxDeps.counters.answersFailed += 1;
    this.#hub.logDevice({ client }, 'dropped', `a response was not sent: ${reason}`);
    this.#hub.warn(client, 'a response to a device was not sent', { reason });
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
}

/** The session table is shared by all hubs of a node, but a hub sends commands only to its own clients. */
function toDeviceClient(client: SessionClient): DeviceClient {
  assert(isDeviceClient(client), 'a client of this gateway');
  return client;
}

function isDeviceClient(client: SessionClient): client is DeviceClient {
  return 'send' in client;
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
