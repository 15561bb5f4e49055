import type { Clock } from '../../../../base/clock.ts';
import type { IpRange } from '../../../../base/ip-range.ts';
import { errorText } from '../../../../base/errors.ts';
import { LimitedLog } from '../../../../base/limited-log.ts';
import { Listeners } from '../../../../base/listeners.ts';
import { forkNext, type Random } from '../../../../base/random.ts';
import { within } from '../../../../base/time/waiting.ts';
import type {
  Admission,
  Authenticate,
  ConnectAttempt,
  DeviceClient,
  DeviceProtocol,
  MessageOutcome,
} from '../../api/device.ts';
import type { Resolved } from '../../../../config/field.ts';
import type { listenerLimits } from '../../listeners/options.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import {
  type UnauthenticatedConnection,
  UnauthenticatedLimit,
  type UnauthenticatedLimitDeps,
} from '../../../../io/transport/unauthenticated-limit.ts';

/** The settings of a network component. They can change while it runs, so they are read on each use. */
export interface ComponentSettings extends Resolved<typeof listenerLimits> {
  readonly paused: boolean;
  /** The device protocol expects an MQTT-style topic with each message. */
  readonly hasTopics: boolean;
  /** The protocol reads and writes JSON. */
  readonly isJson?: boolean;
  readonly findRoute?: DeviceProtocol['findRoute'];
  /** Decodes a message without handling it. It never throws. */
  readonly decode: DeviceProtocol['decode'];
  readonly identify?: DeviceProtocol['identify'];
  readonly subprotocols?: DeviceProtocol['subprotocols'];
  /**
   * True if the cluster stores messages. A device must then be able to take any acknowledgement as proof that its
   * message is stored, so a message that fails gets none, not even one with an error code. @defaultValue false
   */
  readonly withholdsAcks?: () => boolean;
  readonly authenticate: Authenticate | undefined;
  /** Trusted proxies, which may give the client's address in `X-Forwarded-For`. */
  readonly proxies?: readonly IpRange[];
  /** The device protocol has its own login message, which a device must send first. */
  readonly needsLogin?: boolean;
}

/** Hands a client to the gateway. */
export type Accept = (client: DeviceClient) => void;

/** The reason for refusing a client, which is also the name of its counter. */
export type Refusal = 'malformed' | 'timedOut' | 'notAuthorized' | 'overloaded' | 'dialsFailed' | 'requestsFailed';

type Counter = Refusal | 'connections' | 'clients' | 'accepted' | 'received' | 'sent' | 'dropped' | 'repeated';

/** The reason that is logged for a message dropped while `paused` is set. */
export const pausedMessage = 'the listener is paused';

/**
 * Max total bytes that the listener accepts from connections that have not logged in yet. It is larger than on the
 * node's other ports, because the first request of an HTTP device has its report as well as its credentials.
 */
const unauthenticatedBytesMax = 64 * 1024 * 1024;

/** The admission of every client if the listener has no `authenticate` hook. */
export const admitAll: Admission & { kind: 'admitted' } = { kind: 'admitted', allows: () => true };

/**
 * The settings, counters, log and admission checks that a network component and its clients share. A network component
 * is the transport half of a device listener, such as its TCP or CoAP server. It hands each sender as a client to the
 * gateway, which decodes and publishes the messages. An admission is the result of authenticating a client, and says
 * for which devices it may send.
 */
export class ComponentContext {
  readonly clock: Clock;
  readonly random: Random;
  /** Notifies its listeners when the settings have changed. */
  readonly changes: Listeners<void> = new Listeners();
  readonly counters: Record<Counter, number> = {
    connections: 0,
    clients: 0,
    accepted: 0,
    received: 0,
    sent: 0,
    dropped: 0,
    repeated: 0,
    malformed: 0,
    timedOut: 0,
    notAuthorized: 0,
    overloaded: 0,
    dialsFailed: 0,
    requestsFailed: 0,
  };
  readonly #log: LimitedLog;
  readonly #unauthenticated: UnauthenticatedLimit;
  #settings: ComponentSettings;

  constructor(parts: UnauthenticatedLimitDeps & { readonly random: Random }, settings: ComponentSettings) {
    this.clock = parts.clock;
    this.random = forkNext(parts.random, 'listener');
    this.#log = new LimitedLog(parts.logger, parts.clock);
    this.#settings = settings;
    const readBytesMax = (): number => Math.max(unauthenticatedBytesMax, 2 * this.#settings.messageBytesMax);
    this.#unauthenticated = new UnauthenticatedLimit(parts, {
      port: 'devices',
      get extraBytesMax() {
        return readBytesMax();
      },
    });
  }

  get settings(): ComponentSettings {
    return this.#settings;
  }

  change(settings: ComponentSettings): void {
    this.#settings = settings;
    this.changes.tell();
  }

  /** Counts and logs a refusal or failure. */
  reportRefusal(refusal: Refusal, remote: string, reason: string): void {
    this.counters[refusal] += 1;
    this.#log.warn(logMessages[refusal], { remote, reason });
  }

  /** Counts and logs messages that do not reach the gateway. */
  reportDrop(remote: string, reason: string, count = 1): void {
    if (count === 0) return;
    this.counters.dropped += count;
    this.#log.warn('a listener dropped what a device sent', { remote, reason, count });
  }

  reportUnchosenSubprotocol(remote: string): void {
    const remedy = 'give the protocol the option subprotocols, or return subprotocol from authenticate';
    this.#log.warn('a device offers several subprotocols, and got its first because none is chosen', {
      remote,
      remedy,
    });
  }

  /** Whether there is room for another client besides `count` existing ones. Reports `overloaded` if not. */
  hasCapacity(count: number, remote: string): boolean {
    if (count < this.#settings.clientsMax) return true;
    this.reportRefusal('overloaded', remote, `the listener has ${count} clients: raise clientsMax, or add nodes`);
    return false;
  }

  /**
   * Tracks a new connection as unauthenticated until it has logged in. Reports and returns `undefined` if there is no
   * capacity.
   */
  trackUnauthenticated(connection: Connection): UnauthenticatedConnection | undefined {
    const { remote } = connection;
    const { connections } = this.counters;
    const { clientsMax, authenticate, needsLogin = false } = this.#settings;
    // At the limit, try to close an unauthenticated connection to make room.
    const madeSpace = connections >= clientsMax && this.#unauthenticated.makeSpace(remote);
    if (!madeSpace && !this.hasCapacity(connections, remote)) return undefined;
    const drop = (): void => {
      this.counters.overloaded += 1;
      connection.destroy();
    };
    const unauthenticated = this.#unauthenticated.enter({ remote, drop });
    if (unauthenticated === undefined || needsLogin || authenticate !== undefined) return unauthenticated;
    // This listener has no logins, so the first bytes of a connection are already reports, and can be large. Counting
    // them in full would exhaust the budget for unauthenticated connections, so each read counts as one byte.
    return { addReceivedBytes: () => unauthenticated.addReceivedBytes(1), leave: () => unauthenticated.leave() };
  }

  /** Calls the `authenticate` hook with a timeout. Reports a refusal, and never rejects. */
  async admit(attempt: ConnectAttempt): Promise<Admission> {
    const { authenticate = () => admitAll, connectTimeoutMs } = this.#settings;
    try {
      const pending = Promise.resolve(authenticate(attempt));
      const admission = await within(this.clock, connectTimeoutMs, pending, () => new Error('it took too long'));
      if (admission.kind === 'admitted') return { ...admission, allows: this.#guardAllows(admission.allows, attempt) };
      this.reportRefusal('notAuthorized', attempt.remote, admission.reason);
      return { kind: 'refused', reason: admission.reason };
    } catch (error) {
      this.reportRefusal('notAuthorized', attempt.remote, `authenticate failed: ${errorText(error)}`);
      return { kind: 'refused', reason: 'unavailable' };
    }
  }

  /** Wraps the user's `allows` function, so that an exception or any result other than `true` refuses the device. */
  #guardAllows(allows: DeviceClient['allows'], { remote }: ConnectAttempt): DeviceClient['allows'] {
    return (device) => {
      try {
        // A function that is async by mistake returns a promise, which must not count as true.
        const result: unknown = allows(device);
        return result === true;
      } catch (error) {
        this.reportRefusal('notAuthorized', remote, `allows failed: ${errorText(error)}`);
        return false;
      }
    };
  }
}

/** Whether the gateway has accepted a message. */
export function isAccepted(outcome: MessageOutcome): boolean {
  return outcome === 'taken' || outcome === 'no-subscribers';
}

const logMessages: Readonly<Record<Refusal, string>> = {
  malformed: 'a device broke the rules of its transport',
  timedOut: 'a device took too long',
  notAuthorized: 'a device was not admitted',
  overloaded: 'a listener is full',
  dialsFailed: 'a connection to devices failed, and is retried',
  requestsFailed: 'a request to a device failed',
};
