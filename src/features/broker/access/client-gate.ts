import { after, type Clock, type MonotonicMs } from '../../../core/clock.js';
import { hashText } from '../../../core/hash.js';
import { LimitedLog } from '../../../core/limited-log.js';
import type { Logger } from '../../../core/logger.js';
import { type Backoff, retryDelayMs } from '../../../core/time/backoff.js';
import type { ConnectAttempt } from '../../devices/api/device.js';
import {
  badCredentials,
  type BrokerAdmission,
  type BrokerAuthenticate,
  type BrokerAuthExchange,
  type BrokerAuthMethod,
  type BrokerRights,
} from '../access.js';
import { askAccess, askExchange } from '../ask-access.js';
import type { AskStep } from '../auth-exchange.js';
import type { BrokerCounters } from '../broker-counters.js';
import { DenyList } from './deny-list.js';
import type { ClientNames } from './topic-rules.js';

/** What the access control of a broker needs. */
export interface ClientGateDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly counters: BrokerCounters;
  /** Asked in order. Without logins and methods every client is admitted. */
  readonly logins?: readonly BrokerAuthenticate[];
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>> | undefined;
  /** The rights of a client, where its login names none. */
  readonly defaultRights?: ((names: ClientNames) => BrokerRights) | undefined;
  readonly connectsPerMinuteMax?: number;
}

/** Decides who may connect and with which rights: first the delay for reconnects, then the deny list, then the logins. */
export class ClientGate {
  readonly denyList: DenyList;
  /** False if a client can claim any user name. */
  readonly verifiesUsers: boolean;
  readonly #deps: ClientGateDeps;
  readonly #delays: ReconnectDelays;
  readonly #log: LimitedLog;

  constructor(deps: ClientGateDeps) {
    const { clock, logger, logins = [], authMethods = {}, connectsPerMinuteMax = 0 } = deps;
    this.#deps = deps;
    this.denyList = new DenyList(clock);
    this.verifiesUsers = logins.length + Object.keys(authMethods).length > 0;
    this.#delays = new ReconnectDelays(connectsPerMinuteMax);
    this.#log = new LimitedLog(logger, clock);
  }

  /** Calls `proceed` at once, or later if the client connects too often. */
  pace({ clientId, remote }: ConnectAttempt, proceed: () => void): void {
    const { clock, counters } = this.#deps;
    const delayMs = this.#delays.take(clientId, remote, clock.now());
    if (delayMs === 0) return proceed();
    counters.connectsDelayed += 1;
    const fields = { clientId: clientId.slice(0, 200), remote };
    this.#log.warn(
      'an MQTT client connects in a loop and is slowed down; check whether two clients have its id',
      fields,
    );
    clock.setTimer(after(clock.now(), delayMs), proceed);
  }

  /** Never throws or rejects. */
  authenticate(attempt: ConnectAttempt): BrokerAdmission | Promise<BrokerAdmission> {
    if (this.denyList.denies(attempt)) return banned;
    return this.verifiesUsers ? this.#askLogins(attempt) : this.#complete(admitted, attempt);
  }

  /** Begins an exchange of enhanced authentication; `undefined` for an unknown method. */
  beginExchange(method: string, attempt: ConnectAttempt): AskStep | undefined {
    const { authMethods = {} } = this.#deps;
    const begin = Object.hasOwn(authMethods, method) ? authMethods[method] : undefined;
    if (begin === undefined) return undefined;
    let exchange: BrokerAuthExchange | undefined;
    return async (data) => {
      if (this.denyList.denies(attempt)) return banned;
      const step = await askExchange((bytes) => (exchange ??= begin(attempt))(bytes), data, attempt, this.#log);
      return step.kind === 'continue' ? step : this.#complete(step, attempt);
    };
  }

  async #askLogins(attempt: ConnectAttempt): Promise<BrokerAdmission> {
    for (const login of this.#deps.logins ?? []) {
      const answer = await askAccess(login, attempt, this.#log);
      if (answer.kind !== 'next') return this.#complete(answer, attempt);
    }
    return badCredentials;
  }

  #complete(admission: BrokerAdmission, { clientId, remote, user: claimed }: ConnectAttempt): BrokerAdmission {
    if (admission.kind === 'refused') return admission;
    const { clock, defaultRights } = this.#deps;
    const { user = claimed, untilMs } = admission;
    // The login may have found another user, and the list may have changed meanwhile.
    if (this.denyList.denies({ clientId, user, remote })) return banned;
    if (untilMs !== undefined && untilMs <= clock.wallMs()) return badCredentials;
    return defaultRights === undefined ? admission : { ...defaultRights({ clientId, user }), ...admission };
  }
}

const admitted: BrokerAdmission = { kind: 'admitted' };
const banned: BrokerAdmission = { kind: 'refused', reason: 'banned' };

/** Slows down clients that connect in a loop. A client is its id together with its host, so nobody can slow down a client from elsewhere. */
class ReconnectDelays {
  readonly #perMinuteMax: number;
  /** Attempts of this minute. The key is a hash, because client ids can be long. */
  readonly #counts = new Map<number, number>();
  #since = Number.NEGATIVE_INFINITY;

  /** 0 slows nobody down. */
  constructor(perMinuteMax: number) {
    this.#perMinuteMax = perMinuteMax;
  }

  /** Counts an attempt. Returns how many milliseconds it has to wait. */
  take(clientId: string, remote: string, now: MonotonicMs): number {
    if (this.#perMinuteMax === 0) return 0;
    if (now - this.#since >= 60_000 || this.#counts.size >= clientsMax) {
      this.#since = now;
      this.#counts.clear();
    }
    const key = hashText(clientId, hashText(remote.slice(0, remote.lastIndexOf(':')))) >>> 2;
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.set(key, count);
    return count <= this.#perMinuteMax ? 0 : retryDelayMs(delays, count - this.#perMinuteMax - 1);
  }
}

const clientsMax = 200_000;
/** The longest is shorter than the time that common clients wait for CONNACK. */
const delays: Backoff = { backoffMs: 100, backoffMaxMs: 3000 };
