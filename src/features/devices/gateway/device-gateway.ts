import { assert } from '../../../core/assert.js';
import type { Clock } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import { LimitedLog } from '../../../core/limited-log.js';
import type { Logger } from '../../../core/logger.js';
import type { Random } from '../../../core/random.js';
import type { BusApi } from '../../../cluster/bus/api.js';
import type { Keeper } from '../../../state/takers/api.js';
import type {
  DeviceClient,
  DeviceProtocol,
  DeviceSession,
  MessageOutcome,
  NetworkComponent,
  Sessions,
  SubscribeOutcome,
} from '../api/device.js';
import type { Products } from '../api/node-products.js';
import type { GatewayHost } from '../directory/gateway-host.js';
import type { PortCommand } from '../api.js';
import type { Startable } from '../../../core/life-cycle.js';
import { DeviceCommands } from './device-commands.js';
import { type CheckLogin, DeviceInbox, type InboxDeps } from './device-inbox.js';
import { DevicePublisher } from './device-publisher.js';
import {
  createGatewayCounters,
  type GatewayCounters,
  type GatewayStats,
  type RefusedMessage,
} from './gateway-counters.js';
import { GuardedProtocol } from './guarded-protocol.js';
import { OnlineDevices } from './online-devices.js';
import { read } from '../../../config/read.js';
import { gatewayLimits, type GatewayOptions } from '../api/gateway-options.js';
import { Revocations } from '../../../cluster/access/revocations.js';
import { noQuotas, type Payer } from '../../../cluster/access/machine/quotas.js';
import { Usage } from '../../../cluster/access/usage.js';
import { ClientShares } from './client-shares.js';

/** What a gateway needs. */
export interface GatewayDeps {
  readonly bus: BusApi;
  /** A node has one under the switch `copies`. An acknowledgement then means that all takers have the message. */
  readonly keeper?: Keeper | undefined;
  readonly component: NetworkComponent;
  readonly protocol: DeviceProtocol;
  /** Gateways of one node can share this table: then a device has one session, whatever transport it uses. */
  readonly sessions: Sessions;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly host: GatewayHost;
  /** Without it no value is checked. */
  readonly products?: Products;
  /** Checks the `login` items of the protocol. Without it every login is accepted. */
  readonly login?: CheckLogin;
  /** By `product/id`. Without it a login lasts as long as its connection. */
  readonly revocations?: Revocations;
  /** Without it the gateway counts by itself. */
  readonly usage?: Usage;
  /** A broker says who pays for the devices of a user. It counts connections and messages itself. */
  readonly payerOf?: ((user: string) => Payer) | undefined;
}

/**
 * Connects a network component and a device protocol to the bus: messages of devices become events, and requests on the bus become
 * commands to devices.
 *
 * A device is online from its first message, or from its subscription to its commands. A client that may speak for a device and subscribes
 * to its commands takes it over from the client that had it. A client that only sends messages for the device, or may only read, does not.
 */
export class DeviceGateway implements Startable {
  readonly partName: string;
  readonly #deps: GatewayDeps;
  readonly #protocol: GuardedProtocol;
  readonly #commands: DeviceCommands;
  readonly #inboxes: InboxDeps;
  readonly #devices: OnlineDevices;
  readonly #counters = createGatewayCounters();
  /** Clients of which a refused message was logged. */
  readonly #warned = new WeakSet<DeviceClient>();
  readonly #log: LimitedLog;
  #lastRefused: RefusedMessage | undefined;
  #started = false;
  #stopping: Promise<void> | undefined;

  constructor(deps: GatewayDeps, given: GatewayOptions = {}) {
    const options = read(gatewayLimits, given, { of: 'a gateway', allowsUnknown: true });
    const { bus, clock, random, logger, host, sessions } = deps;
    const counters = this.#counters;
    this.#deps = deps;
    this.#log = new LimitedLog(logger, clock);
    this.partName = `gateway ${deps.component.kind}`;
    const protocol = new GuardedProtocol(deps.protocol, logger);
    this.#protocol = protocol;
    this.#commands = new DeviceCommands(
      { clock, random, protocol },
      {
        timeoutMs: options.commandTimeoutMs,
        perDeviceMax: options.commandsPerDeviceMax,
        pendingMax: options.commandsMax,
      },
    );
    const publisher = new DevicePublisher(
      {
        bus,
        keeper: deps.keeper,
        clock,
        counters,
        refuse: ({ client }, ...refused) => this.#refuse(client, ...refused),
      },
      { level: options.acknowledge, timeoutMs: options.acknowledgeTimeoutMs },
    );
    const { quotas = noQuotas } = options;
    const { usage = new Usage({ clock }), payerOf = (user) => ({ owner: `device login ${user}`.trim(), quotas }) } =
      deps;
    const shares = new ClientShares({ usage, sessions, payerOf, countsClients: deps.payerOf === undefined });
    this.#devices = new OnlineDevices({
      shares,
      host,
      sessions,
      counters,
      command: (session, command) => this.#onCommand(session, command),
      onGone: (session) => this.#commands.abandon(session),
    });
    this.#inboxes = {
      shares,
      protocol,
      // A timer alone can fire in the same turn, and `afterTurn` alone runs the work of all clients in one callback.
      pause: () => new Promise((resolve) => clock.afterTurn(() => void clock.setTimer(clock.now(), resolve))),
      needsLogin: deps.protocol.needsLogin === true,
      isShared: deps.component.isShared === true,
      sessions,
      devices: this.#devices,
      commands: this.#commands,
      publisher,
      counters,
      host,
      products: deps.products,
      login: deps.login,
      revocations: deps.revocations ?? new Revocations(),
      refuse: (...refused) => this.#refuse(...refused),
    };
  }

  /** The present values of all counters. */
  get counters(): Readonly<GatewayCounters> {
    return { ...this.#counters, commandsPending: this.#commands.size, devices: this.#devices.size };
  }

  /** The state of the gateway, for a person and for metrics. */
  stats(): GatewayStats {
    return { counters: this.counters, network: this.#deps.component.stats?.() ?? {}, lastRefused: this.#lastRefused };
  }

  async start(): Promise<void> {
    assert(!this.#started, 'a gateway that was not started before');
    this.#started = true;
    this.#devices.start();
    try {
      await this.#deps.component.start((client) => this.#onClient(client));
    } catch (error) {
      this.#devices.stop();
      throw error;
    }
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    if (this.#started) await this.#deps.component.stop();
    this.#devices.stop();
  }

  #onClient(client: DeviceClient): void {
    this.#devices.add(client);
    const inbox = new DeviceInbox(this.#inboxes, client);
    client.listen({
      onMessage: (message) => inbox.onMessage(message),
      isChecking: () => inbox.isWaiting,
      onSubscribe: (filter) => this.#onSubscribe(client, inbox, filter),
      // Filters of one device may overlap, so its session ends with the connection and not with a filter.
      onUnsubscribe: () => undefined,
      onClosed: (end) => inbox.close(() => this.#devices.remove(client, inbox.isRevoked ? 'kicked' : end)),
    });
    inbox.start();
  }

  #onSubscribe(client: DeviceClient, inbox: DeviceInbox, filter: string): SubscribeOutcome {
    const device = this.#protocol.findCommandTarget(filter, client);
    if (device === undefined && this.#protocol.grantsFilter(filter, client)) {
      this.#sendHostState(client, filter);
      return 'granted';
    }
    if (device === undefined || !inbox.allows({ device })) {
      if (device !== undefined || this.#deps.component.isShared !== true) this.#counters.filtersRefused += 1;
      return 'not-authorized';
    }
    return client.mayTakeOver?.(device, filter) === false ? inbox.watch(device) : inbox.takeOver(device);
  }

  /** A client that has reached this gateway has reached the host, so no state is stored. The filter counts only after this call. */
  #sendHostState(client: DeviceClient, filter: string): void {
    const {
      clock,
      protocol: { hostState },
    } = this.#deps;
    if (hostState?.isInFilter(filter) !== true || client.isPooled === true) return;
    clock.afterTurn(() => {
      const payload = hostState.write(true, clock.wallMs());
      client.send({ topic: hostState.topic, payload, qos: 1, retain: true, headers: {} }).catch(() => {
        this.#counters.answersFailed += 1;
      });
    });
  }

  #refuse(client: DeviceClient, topic: string, outcome: MessageOutcome, why: string): MessageOutcome {
    this.#counters.messagesRefused += 1;
    const { clientId, remote } = client;
    this.#lastRefused = { clientId, remote, topic, outcome, why, timeMs: this.#deps.clock.wallMs() };
    const [session, other] =
      client.isPooled === true && client.user === undefined ? [] : this.#deps.sessions.of(client);
    if (session !== undefined && other === undefined) {
      this.#deps.host.log(
        session.device,
        outcome.endsWith('-invalid') ? 'unreadable' : 'refused',
        `${topic} ${why}`.trim(),
      );
    }
    // Some transports acknowledge `overloaded`, or tell the device to give up.
    const answer = outcome === 'overloaded' && this.#deps.keeper !== undefined ? 'retry' : outcome;
    if (this.#warned.has(client) && client.isPooled !== true) return answer;
    // One line for each connection is enough: a device that is wrong once is wrong with every message.
    this.#warned.add(client);
    this.#log.warn('a message of a device was refused', { clientId, remote, topic, reason: why });
    return answer;
  }

  async #onCommand(session: DeviceSession, command: PortCommand): Promise<unknown> {
    this.#counters.commands += 1;
    try {
      const checked = this.#deps.products?.find(session.device.product)?.checkCommand(command.name, command.input);
      if (checked?.isRefused === true) {
        throw new ClusterError('invalid-value', checked.why ?? 'the model refuses the command');
      }
      const via = this.#devices.find(session)?.via;
      const output = await this.#commands.run({
        session,
        via,
        ...command,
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
