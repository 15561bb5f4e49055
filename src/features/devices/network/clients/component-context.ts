import type { Clock } from '../../../../core/clock.js';
import { errorText } from '../../../../core/errors.js';
import { LimitedLog } from '../../../../core/limited-log.js';
import { Listeners } from '../../../../core/listeners.js';
import type { Logger } from '../../../../core/logger.js';
import { forkNext, type Random } from '../../../../core/random.js';
import { within } from '../../../../core/time/waiting.js';
import type { Admission, Authenticate, ConnectAttempt, DeviceClient, MessageOutcome } from '../../api/device.js';
import type { Resolved } from '../../../../config/field.js';
import type { listenerLimits } from '../../listeners/options.js';

/** What a component reads again each time it needs it. */
export interface ComponentSettings extends Resolved<typeof listenerLimits> {
  readonly paused: boolean;
  /** The protocol needs topics. */
  readonly hasTopics: boolean;
  /** An acknowledgement must mean that the message is kept, also one that carries an error. @defaultValue false */
  readonly withholdsAcks?: boolean;
  readonly authenticate: Authenticate | undefined;
}

/** Hands a client to the gateway. */
export type Accept = (client: DeviceClient) => void;

/** Why a client is turned away, as the name of a counter. */
export type Refusal = 'malformed' | 'timedOut' | 'notAuthorized' | 'overloaded' | 'dialsFailed' | 'requestsFailed';

type Counter = Refusal | 'connections' | 'clients' | 'accepted' | 'received' | 'sent' | 'dropped' | 'repeated';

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
  #settings: ComponentSettings;

  constructor(
    parts: { readonly clock: Clock; readonly random: Random; readonly logger: Logger },
    settings: ComponentSettings,
  ) {
    this.clock = parts.clock;
    this.random = forkNext(parts.random, 'listener');
    this.#log = new LimitedLog(parts.logger, parts.clock);
    this.#settings = settings;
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

  /** Says whether one more fits beside `count` others, and reports if not. */
  hasRoom(count: number, remote: string): boolean {
    if (count < this.#settings.clientsMax) return true;
    this.report('overloaded', remote, `the listener has ${count} clients: raise clientsMax, or add nodes`);
    return false;
  }

  /** Asks the hook, within the time limit. Reports a refusal and never rejects. */
  async admit(attempt: ConnectAttempt): Promise<Admission> {
    const { authenticate = () => admitAll, connectTimeoutMs } = this.#settings;
    try {
      const asked = Promise.resolve(authenticate(attempt));
      const admission = await within(this.clock, connectTimeoutMs, asked, () => new Error('it took too long'));
      if (admission.kind === 'admitted') return { kind: 'admitted', allows: this.#guard(admission.allows, attempt) };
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
  dialsFailed: 'a connection to devices failed, and is tried again',
  requestsFailed: 'a request to a device failed',
};
