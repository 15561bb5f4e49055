import type { Address } from '../../../base/address.ts';
import { after } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { Random } from '../../../base/random.ts';
import { whenOverdue } from '../../../base/time/when-overdue.ts';
import { Usage } from '../../../cluster/access/usage.ts';
import { read } from '../../../config/read.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { Authenticate, DeviceClient, NetworkComponent, ResumableClient } from '../../devices/api/device.ts';
import type { Login } from '../access/admitted.ts';
import { ClientGate } from '../access/client-gate.ts';
import { LoginQueue } from '../admission/login-queue.ts';
import type { BrokerContext } from '../broker-context.ts';
import { createBrokerCounters } from '../broker-counters.ts';
import { beginHandshake, type ClosedConnections } from '../client-handshake.ts';
import { ClientReports } from '../client-reports.ts';
import type { BrokerDevices } from '../devices/device-view.ts';
import { admitEnrolling, enrolTopicsOf } from '../logins/enrolling-client.ts';
import { brokerLimits } from '../options.ts';
import { UserQuotas } from '../user-quotas.ts';
import { LocalSessions } from './local-sessions.ts';
import { type MqttOptions, type ResolvedMqttOptions, resolveMqttOptions } from './mqtt-options.ts';
import { type MqttDeps, MqttServer } from './mqtt-server.ts';

interface PresetDeps extends MqttDeps {
  /** Generates ids for clients that connect without one. */
  readonly random: Random;
  /** The device gateway's timeout for a confirmation. */
  readonly acknowledgeTimeoutMs?: number;
}

/**
 * The broker as `createMqttGateway` runs it. The listener, the logins and the handling of packets are the broker's, but
 * its context has no bus and no slots. So messages reach only the device gateway, and the client ids are its own.
 */
export class GatewayPreset implements NetworkComponent {
  readonly kind = 'mqtt';
  readonly #deps: PresetDeps;
  readonly #options: ResolvedMqttOptions;
  readonly #server: MqttServer;
  readonly #sessions: LocalSessions;
  readonly #counters = createBrokerCounters();
  #ackTimeouts = 0;

  /** Throws `invalid-options` or `insecure-address`. */
  constructor(deps: PresetDeps, options: MqttOptions) {
    this.#deps = deps;
    this.#options = resolveMqttOptions(options);
    this.#server = new MqttServer(deps, options);
    this.#sessions = new LocalSessions(this.#counters, options.authenticate !== undefined);
  }

  get local(): Address {
    return this.#server.local;
  }

  stats(): Readonly<Record<string, number>> {
    const { refused, postponed, takenOver, violations, messagesIn, messagesOut } = this.#counters;
    const { messagesRefused, headersDropped } = this.#counters;
    const ofClients = {
      clients: this.#sessions.size,
      refused,
      postponed,
      takenOver,
      violations,
      ackTimeouts: this.#ackTimeouts,
    };
    return { ...this.#server.counters, ...ofClients, messagesIn, messagesOut, messagesRefused, headersDropped };
  }

  start(accept: (client: DeviceClient) => void): Promise<void> {
    const context = this.#createContext(accept);
    const closed: ClosedConnections = new Map();
    return this.#server.servePackets({
      onConnect: (packet, connection) => beginHandshake(context, packet, connection, closed),
    });
  }

  async stop(): Promise<void> {
    await this.#server.closePort();
    this.#sessions.stop();
    await this.#server.stop();
  }

  /** @internal */
  findClient(clientId: string): ResumableClient | undefined {
    return this.#sessions.findClient(clientId);
  }

  #createContext(accept: BrokerDevices['accept']): BrokerContext {
    const { clock, logger, random } = this.#deps;
    const { authenticate, inFlightMax, keepAliveMaxMs, idleMs, filtersMax, ...options } = this.#options;
    const counters = this.#counters;
    const log = new LimitedLog(logger, clock);
    const disabled = { sessionExpiryMaxMs: 0, topicAliasMax: 0, delayed: false };
    const randomText = (): string => random.below(0x1_0000_0000).toString(36);
    return {
      clock,
      log,
      counters,
      limits: { ...read(brokerLimits, disabled), inFlightMax, keepAliveMaxMs, idleMs, subscriptionsMax: filtersMax },
      packetBytesMax: options.packetBytesMax,
      reports: new ClientReports({ clock, logger, counters }),
      gate: new ClientGate({ clock, logger, counters, logins: authenticate ? [toLogin(authenticate)] : [] }),
      logins: new LoginQueue(clock, options.connectTimeoutMs),
      // The device gateway applies the option `quotas`. An account of the broker with the same name is not charged.
      users: new UserQuotas(new Usage({ clock }), { verifiesUsers: false }),
      devices: this.#createDevices(accept, log),
      acknowledgementLatency: undefined,
      traffic: { bytesIn: 0, bytesOut: 0, payloadIn: 0, payloadOut: 0 },
      unroutedQos0Senders: new Set(),
      pendingMessages: { count: 0 },
      generateClientId: () => `auto-${randomText()}${randomText()}`,
      openSession: (client, request, onOpened) => this.#sessions.open(client, request, onOpened),
      leaveSession: (entry) => entry.end(),
      isForeignSubscription: () => false,
      invalidateRoutingCache: () => undefined,
      readRetained: readNothing,
      onClient: () => undefined,
    };
  }

  #createDevices(accept: BrokerDevices['accept'], log: LimitedLog): BrokerDevices {
    const { clock, acknowledgeTimeoutMs } = this.#deps;
    const { queueMax, ackTimeoutMs } = this.#options;
    return {
      accept,
      acknowledgeTimeoutMs,
      // No client only watches a device, so the gateway gets every filter as it is.
      hasJson: false,
      findCommandFilter: () => undefined,
      isPrivateTopic: () => true,
      reportUnreceived: () => undefined,
      exclusive: {
        // User-defined protocols call methods of `Buffer`.
        toPayload: (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length),
        limitCommands: (client) => ({
          waitingMax: queueMax,
          watchAck: () =>
            whenOverdue(clock, after(clock.now(), ackTimeoutMs), () => {
              const reason = 'no acknowledgement within ackTimeout';
              this.#ackTimeouts += 1;
              log.warn('an MQTT client was disconnected', { clientId: client.clientId, reason });
              client.close(codes.keepAlive, reason);
            }),
        }),
      },
    };
  }
}

async function* readNothing(): AsyncGenerator<never> {}

/** Converts the hook of a gateway to a login of the broker, for which a missing `allows` would allow every device. */
function toLogin(authenticate: Authenticate): Login {
  return async (attempt) => {
    const admission = await authenticate(attempt);
    if (readField(admission, 'kind') === 'admitted' && typeof readField(admission, 'allows') !== 'function') {
      throw new TypeError('the authenticate hook must return an admission with the function allows');
    }
    if (admission.kind !== 'admitted' || admission.pass?.enrol === undefined) return admission;
    const name = attempt.user ?? '';
    return admitEnrolling({ name }, enrolTopicsOf(name), admission.pass);
  };
}
