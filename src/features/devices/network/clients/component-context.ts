import type { Clock } from '../../../../base/clock.js';
import type { IpRange } from '../../../../base/ip-range.js';
import { errorText } from '../../../../base/errors.js';
import { LimitedLog } from '../../../../base/limited-log.js';
import { Listeners } from '../../../../base/listeners.js';
import { forkNext, type Random } from '../../../../base/random.js';
import { within } from '../../../../base/time/waiting.js';
import type {
  Admission,
  Authenticate,
  ConnectAttempt,
  DeviceClient,
  DeviceProtocol,
  MessageOutcome,
} from '../../api/device.js';
import type { Resolved } from '../../../../config/field.js';
import type { listenerLimits } from '../../listeners/options.js';
import type { Connection } from '../../../../io/transport/connections.js';
import { type Stranger, StrangerLimit, type StrangerParts } from '../../../../io/transport/stranger-limit.js';

/** What a component reads again each time it needs it. */
export interface ComponentSettings extends Resolved<typeof listenerLimits> {
  readonly paused: boolean;
  /** The protocol needs topics. */
  readonly hasTopics: boolean;
  /** The protocol reads and writes JSON. */
  readonly isJson?: boolean;
  readonly findRoute?: DeviceProtocol['findRoute'];
  /** An acknowledgement must mean that the message is kept, also one that carries an error. @defaultValue false */
  readonly withholdsAcks?: boolean;
  readonly authenticate: Authenticate | undefined;
  /** They may name the client in `X-Forwarded-For`. */
  readonly proxies?: readonly IpRange[];
  /** The protocol has a login. */
  readonly needsLogin?: boolean;
}

/** Hands a client to the gateway. */
export type Accept = (client: DeviceClient) => void;

/** Why a client is turned away, as the name of a counter. */
export type Refusal = 'malformed' | 'timedOut' | 'notAuthorized' | 'overloaded' | 'dialsFailed' | 'requestsFailed';

type Counter = Refusal | 'connections' | 'clients' | 'accepted' | 'received' | 'sent' | 'dropped' | 'repeated';

/** The reason of a drop while `paused` is set. */
export const pausedText = 'the listener is paused';

/** More than on other ports, because the first request of an HTTP device has its report too. */
const strangerBytesMax = 64 * 1024 * 1024;

/** The admission of every client of a listener without a hook. */
export const admitAll: Admission & { kind: 'admitted' } = { kind: 'admitted', allows: () => true };

/** What a component and its clients share. */
export class ComponentContext {
  readonly clock: Clock;
  readonly random: Random;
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
  readonly #strangers: StrangerLimit;
  #settings: ComponentSettings;

  constructor(parts: StrangerParts & { readonly random: Random }, settings: ComponentSettings) {
    this.clock = parts.clock;
    this.random = forkNext(parts.random, 'listener');
    this.#log = new LimitedLog(parts.logger, parts.clock);
    this.#settings = settings;
    const readBytesMax = (): number => Math.max(strangerBytesMax, 2 * this.#settings.messageBytesMax);
    this.#strangers = new StrangerLimit(parts, {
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

  /** Counts and logs a fault. */
  report(refusal: Refusal, remote: string, reason: string): void {
    this.counters[refusal] += 1;
    this.#log.warn(texts[refusal], { remote, reason });
  }

  /** Counts and logs messages that do not reach the gateway. */
  reportDrop(remote: string, reason: string, count = 1): void {
    if (count === 0) return;
    this.counters.dropped += count;
    this.#log.warn('a listener dropped what a device sent', { remote, reason, count });
  }

  /** Says whether one more fits beside `count` others, and reports if not. */
  hasCapacity(count: number, remote: string): boolean {
    if (count < this.#settings.clientsMax) return true;
    this.report('overloaded', remote, `the listener has ${count} clients: raise clientsMax, or add nodes`);
    return false;
  }

  /** Gives a new connection its place until it has logged in. Reports if there is none. */
  enter(connection: Connection): Stranger | undefined {
    const { remote } = connection;
    const { connections } = this.counters;
    const { clientsMax, authenticate, needsLogin = false } = this.#settings;
    const madeSpace = connections >= clientsMax && this.#strangers.makeSpace(remote);
    if (!madeSpace && !this.hasCapacity(connections, remote)) return undefined;
    const drop = (): void => {
      this.counters.overloaded += 1;
      connection.destroy();
    };
    const stranger = this.#strangers.enter({ remote, drop });
    if (stranger === undefined || needsLogin || authenticate !== undefined) return stranger;
    // Without logins every sender is a device, and its first messages may be as large as later ones.
    return { hear: () => stranger.hear(1), leave: () => stranger.leave() };
  }

  /** Asks the hook, within the time limit. Reports a refusal and never rejects. */
  async admit(attempt: ConnectAttempt): Promise<Admission> {
    const { authenticate = () => admitAll, connectTimeoutMs } = this.#settings;
    try {
      const asked = Promise.resolve(authenticate(attempt));
      const admission = await within(this.clock, connectTimeoutMs, asked, () => new Error('it took too long'));
      if (admission.kind === 'admitted') return { ...admission, allows: this.#guard(admission.allows, attempt) };
      this.report('notAuthorized', attempt.remote, admission.reason);
      return { kind: 'refused', reason: admission.reason };
    } catch (error) {
      this.report('notAuthorized', attempt.remote, `authenticate failed: ${errorText(error)}`);
      return { kind: 'refused', reason: 'unavailable' };
    }
  }

  #guard(allows: DeviceClient['allows'], { remote }: ConnectAttempt): DeviceClient['allows'] {
    return (device) => {
      try {
        // A promise, from a function that is async by mistake, allows nothing.
        const answer: unknown = allows(device);
        return answer === true;
      } catch (error) {
        this.report('notAuthorized', remote, `allows failed: ${errorText(error)}`);
        return false;
      }
    };
  }
}

/** Says whether the gateway has accepted a message. */
export function isAccepted(outcome: MessageOutcome): boolean {
  return outcome === 'taken' || outcome === 'no-subscribers';
}

const texts: Readonly<Record<Refusal, string>> = {
  malformed: 'a device broke the rules of its transport',
  timedOut: 'a device took too long',
  notAuthorized: 'a device was not admitted',
  overloaded: 'a listener is full',
  dialsFailed: 'a connection to devices failed, and is retried',
  requestsFailed: 'a request to a device failed',
};
