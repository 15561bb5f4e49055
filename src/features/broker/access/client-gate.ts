import { after, type Clock, type MonotonicMs } from '../../../base/clock.js';
import { hashText } from '../../../base/hash.js';
import { LimitedLog } from '../../../base/limited-log.js';
import type { Logger } from '../../../base/logger.js';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.js';
import type { ConnectAttempt } from '../../devices/api/device.js';
import {
  type BrokerAdmission,
  type BrokerAuthExchange,
  type BrokerAuthMethod,
  type BrokerGrant,
  type BrokerRights,
} from '../access.js';
import { askAccess, askExchange } from '../ask-access.js';
import type { AskStep } from '../auth-exchange.js';
import type { BrokerCounters } from '../broker-counters.js';
import { AskedRights, type Authorizer } from './asked-rights.js';
import { OwnedNames } from './owned-names.js';
import { DenyList } from './deny-list.js';
import type { ClientNames } from './topic-rules.js';
import { admissionToGrants, type Admitted, keepPass, type Login, type Verdict } from './admitted.js';
import { Principal } from '../../../cluster/access/principal.js';
import { Revocations } from '../../../cluster/access/revocations.js';
import { withoutUndefined } from '../../../base/option-checks.js';
import { findTenant, readLoginName, tenantName, toClusterName } from '../../../base/tenant-names.js';
import { majorityMs } from '../../../base/time/cautious-time.js';
import type { GuessLimit } from '../../../cluster/access/guess-limit.js';
import { guardLogin, type Held } from '../../devices/api/limit-guesses.js';

/** What the access control of a broker needs. */
export interface ClientGateDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly counters: BrokerCounters;
  /** Without it, wrong secrets have no limit. */
  readonly guesses?: GuessLimit;
  /** Says whether a user name may be a token, which no log may show. */
  readonly mayBeToken?: ((user: string) => boolean) | undefined;
  /** Each login finds the secret by the user name, so wrong secrets need no count for each client id. */
  readonly findsSecretsByUser?: boolean;
  /** Asked in order. Without logins and methods every client is admitted. */
  readonly logins?: readonly Login[];
  /** Those of the logins that are code of the program. */
  readonly hooks?: ReadonlySet<unknown>;
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>> | undefined;
  /** The rights of a client, where its login names none. */
  readonly defaultRights?: ((names: ClientNames) => BrokerRights) | undefined;
  /** Asked before `defaultRights`. */
  readonly authorizer?: Authorizer | undefined;
  /** Its clients count as clients without a user, because others must prove their names. */
  readonly ignoresNames?: boolean;
  readonly clientIds?: NamesByUser | undefined;
  readonly sharedGroups?: NamesByUser | undefined;
  /** Says whether a tenant exists. A user of another login can have an `@` too. */
  readonly isTenant?: (name: string) => boolean;
  /** The gate of another listener. Both have one deny list, and count reconnects together. */
  readonly sibling?: ClientGate | undefined;
  readonly connectsPerMinuteMax?: number;
  /** By user. The logins report their changes there. */
  readonly revocations?: Revocations;
}

type NamesByUser = Readonly<Record<string, readonly string[]>>;

/** Decides who may connect to a listener and with which rights: first the delay for reconnects, then the deny list, then the logins. */
export class ClientGate {
  readonly denyList: DenyList;
  /** By user. */
  readonly revocations: Revocations;
  /** False if a client can claim any user name. */
  readonly verifiesUsers: boolean;
  readonly ignoresNames: boolean;
  readonly defaultRights: ClientGateDeps['defaultRights'];
  readonly clientIds: OwnedNames;
  readonly #groups: OwnedNames;
  readonly #deps: ClientGateDeps;
  readonly #delays: ReconnectDelays;
  readonly #log: LimitedLog;

  constructor(deps: ClientGateDeps) {
    const { clock, logger, logins = [], authMethods = {}, connectsPerMinuteMax = 0, sibling } = deps;
    this.#deps = deps;
    this.revocations = deps.revocations ?? new Revocations();
    this.denyList = sibling?.denyList ?? new DenyList(clock);
    this.verifiesUsers = logins.length + Object.keys(authMethods).length > 0;
    this.ignoresNames = deps.ignoresNames ?? false;
    this.defaultRights = deps.defaultRights;
    this.clientIds = new OwnedNames(deps.clientIds, deps.isTenant);
    this.#groups = new OwnedNames(deps.sharedGroups, deps.isTenant);
    this.#delays = sibling === undefined ? new ReconnectDelays(connectsPerMinuteMax) : sibling.#delays;
    this.#log = new LimitedLog(logger, clock);
  }

  /** Says whether a user may take messages from the other members of a group. */
  mayJoin(user: string | undefined, group: string | undefined): boolean {
    return group === undefined || this.#groups.allows(user, group === '' ? '$queue' : group);
  }

  /** Calls `proceed` at once, or later if the client connects too often. */
  throttle({ clientId, user, remote }: ConnectAttempt, proceed: () => void): void {
    const { clock, counters } = this.#deps;
    const delayMs = this.#delays.take(toClusterName(findClaimedTenant(user), clientId), remote, clock.now());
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
  authenticate(attempt: ConnectAttempt): Verdict | Promise<Verdict> {
    if (this.#isDenied(attempt)) return banned;
    if (this.verifiesUsers && attempt.password !== undefined) {
      return this.#guard(attempt, () => this.#askLogins(attempt));
    }
    return this.verifiesUsers ? this.#askLogins(attempt) : this.#complete(admitted, attempt, this.revocations.count);
  }

  /** Begins an exchange of enhanced authentication; `undefined` for an unknown method. */
  beginExchange(method: string, attempt: ConnectAttempt): AskStep | undefined {
    const { authMethods = {} } = this.#deps;
    const begin = Object.hasOwn(authMethods, method) ? authMethods[method] : undefined;
    if (begin === undefined) return undefined;
    let exchange: BrokerAuthExchange | undefined;
    const since = this.revocations.count;
    return async (data) => {
      if (this.#isDenied(attempt)) return banned;
      // The secret lies in the exchange, so the password says nothing about a repetition.
      const step = await this.#guard({ ...attempt, password: undefined }, () =>
        askExchange((bytes) => (exchange ??= begin(attempt))(bytes), data, attempt, this.#log),
      );
      if (step.kind === 'continue') return step;
      return { ...this.#completeHook(step, attempt, since), ...('data' in step && { data: step.data }) };
    };
  }

  #isDenied(attempt: ConnectAttempt): boolean {
    const { denyList } = this;
    return findClaimedTenant(attempt.user) === undefined
      ? denyList.denies(attempt)
      : denyList.deniesBeforeLogin(attempt);
  }

  #guard<Answer>(attempt: ConnectAttempt, check: () => Promise<Answer>): Promise<Answer | Held> {
    const { guesses, mayBeToken, findsSecretsByUser = false } = this.#deps;
    if (guesses === undefined) return check();
    const hidesAccount = mayBeToken?.(attempt.user ?? '');
    return guardLogin(guesses, 'mqtt', { ...attempt, hidesAccount, isClientName: !findsSecretsByUser }, check);
  }

  async #askLogins(attempt: ConnectAttempt): Promise<Verdict> {
    const since = this.revocations.count;
    for (const login of this.#deps.logins ?? []) {
      const answer = await askAccess(login, attempt, this.#log);
      if (answer.kind === 'next') continue;
      const isHook = this.#deps.hooks?.has(login) === true;
      return isHook ? this.#completeHook(answer, attempt, since) : this.#complete(answer, attempt, since);
    }
    return unknown;
  }

  #completeHook(admission: BrokerAdmission | Admitted, attempt: ConnectAttempt, since: number): Verdict {
    if (admission.kind === 'refused') return admission;
    return this.#complete(admission, attempt, this.revocations.afterHook(admission.user ?? attempt.user ?? '', since));
  }

  #complete(admission: BrokerAdmission | Admitted, attempt: ConnectAttempt, since: number): Verdict {
    if (admission.kind === 'refused') return admission;
    const { clientId, remote, user: claimed } = attempt;
    const { user = claimed, untilMs } = admission;
    // The login may have found another user, and the list may have changed meanwhile.
    const tenant = 'principal' in admission ? admission.principal.scope.tenant?.name : undefined;
    if (this.denyList.denies({ clientId: toClusterName(tenant, clientId), user, remote })) return banned;
    if (untilMs !== undefined && untilMs <= majorityMs(this.#deps.clock)) return unknown;
    const names = { clientId, user, remote };
    const asked = 'principal' in admission ? undefined : this.#findAsked(admission, names);
    const principal =
      'principal' in admission
        ? admission.principal
        : this.#toPrincipal({ ...asked?.rights, ...admission }, names, since);
    // Its login has changed during the check. The next attempt is checked against the new one.
    if (principal.revoked.cancelled) return { kind: 'refused', reason: 'unavailable' };
    // Most logins add nothing, and the spread below is slow when thousands connect at once.
    if ((admission.user ?? untilMs ?? asked) === undefined) return { kind: 'admitted', principal };
    return { kind: 'admitted', principal, ...withoutUndefined({ user: admission.user, untilMs, asked }) };
  }

  /** The rights that a login gives replace those of the authorizer. */
  #findAsked({ mayPublish, maySubscribe }: BrokerGrant, client: ClientNames): AskedRights | undefined {
    const { authorizer, clock, defaultRights } = this.#deps;
    if (authorizer === undefined || (mayPublish !== undefined && maySubscribe !== undefined)) return undefined;
    return new AskedRights({ clock, authorizer, client, rest: defaultRights?.(client) });
  }

  #toPrincipal(grant: BrokerGrant, names: ClientNames, since: number): Principal {
    const { packetsPerSecondMax, bytesPerSecondMax, pass } = grant;
    const { user } = names;
    const principal = new Principal({
      name: user ?? '',
      grants: admissionToGrants({ ...this.#deps.defaultRights?.(names), ...grant }),
      ...((packetsPerSecondMax ?? bytesPerSecondMax) !== undefined && {
        quotas: { packetsPerSecondMax, bytesPerSecondMax },
      }),
      ...(user !== undefined &&
        this.verifiesUsers && { revoked: this.revocations.signalOf(user, since, pass?.secretSinceMs) }),
    });
    return keepPass(principal, pass);
  }
}

/** It does not ask whether that tenant exists, because the answer to a stranger would show it. */
function findClaimedTenant(user = ''): string | undefined {
  const tenant = findTenant(user) ?? readLoginName(user).tenant;
  return tenant !== undefined && tenantName.pattern.test(tenant) ? tenant : undefined;
}

const admitted: BrokerAdmission = { kind: 'admitted' };
const banned: Verdict = { kind: 'refused', reason: 'banned' };
const unknown: Verdict = { kind: 'refused', reason: 'bad-credentials' };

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
