/**
 * A _gate_ decides who may connect to one listener of the MQTT broker, and with which permissions. A _login_ is one
 * authentication method, such as a password file or a _hook_ of the application. An _authorizer_ is an external service
 * that decides on each topic. The result for an admitted client is a `Principal`, which holds its permissions and is
 * _revoked_ when its user's password or permissions change.
 */
import { after, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { hashText } from '../../../base/hash.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { Logger } from '../../../base/logger.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import type { ConnectAttempt } from '../../devices/api/device.ts';
import {
  type BrokerAdmission,
  type BrokerAuthExchange,
  type BrokerAuthMethod,
  type BrokerGrant,
  type BrokerRights,
} from '../access.ts';
import { callLogin, callExchange, LoginFailure } from '../call-login.ts';
import type { NextAuthStep } from '../auth-exchange.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import { AuthorizerPermissions, type Authorizer } from './authorizer-permissions.ts';
import { OwnedNames } from './owned-names.ts';
import { DenyList } from './deny-list.ts';
import { FailingLogins } from './failing-logins.ts';
import type { ClientNames } from './topic-rules.ts';
import { admissionToGrants, type Admitted, attachPass, type Login, type Verdict } from './admitted.ts';
import { Principal } from '../../../cluster/access/principal.ts';
import { Revocations } from '../../../cluster/access/revocations.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, readLoginName, tenantName, toClusterName } from '../../../base/tenant-names.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import type { GuessLimit } from '../../../cluster/access/guess-limit.ts';
import { guardLogin, type ThrottledLogin } from '../../devices/api/limit-guesses.ts';

export interface ClientGateDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly counters: BrokerCounters;
  /** Limits failed login attempts. If undefined, they are unlimited. */
  readonly failedLoginLimit?: GuessLimit;
  /**
   * Whether a user name may be a secret. Some devices send their access token as user name, which must not be logged.
   */
  readonly mayBeToken?: ((user: string) => boolean) | undefined;
  /**
   * True if every login looks up the expected secret by user name, and none by client id. Failed attempts are then
   * counted only per user, and not also per client id.
   */
  readonly findsSecretsByUser?: boolean;
  /** The logins, tried in order. Without logins and `authMethods`, every client is admitted. */
  readonly logins?: readonly Login[];
  /** The subset of `logins` that is application code. */
  readonly hooks?: ReadonlySet<unknown>;
  readonly authMethods?: Readonly<Record<string, BrokerAuthMethod>> | undefined;
  /** The permissions of a client whose login specifies none. */
  readonly defaultPermissions?: ((names: ClientNames) => BrokerRights) | undefined;
  /** Consulted before `defaultPermissions`. */
  readonly authorizer?: Authorizer | undefined;
  /**
   * If true, clients of this listener count as having no user, so that they cannot claim a name that another listener
   * verifies.
   */
  readonly ignoresNames?: boolean;
  /** Client id patterns that are reserved for each user. */
  readonly clientIds?: NamesByUser | undefined;
  /** Patterns for the groups of shared subscriptions that are reserved for each user. */
  readonly sharedGroups?: NamesByUser | undefined;
  /** Whether a tenant exists. A tenant's user names contain an `@`, but other user names can contain one too. */
  readonly isTenant?: (name: string) => boolean;
  /** The gate of another listener, with which this one shares the deny list, reconnect counts and failing logins. */
  readonly sibling?: ClientGate | undefined;
  readonly connectsPerMinuteMax?: number;
  /** The logins report changes of their users here. */
  readonly revocations?: Revocations;
}

type NamesByUser = Readonly<Record<string, readonly string[]>>;

/**
 * Authenticates the clients of one listener, and determines their permissions. The handshake first calls `throttle`,
 * which delays clients that reconnect in a loop, and then `authenticate` or `beginExchange`.
 *
 * Both of those check the deny list, and then run the logins under the limit for failed attempts. A login is
 * asynchronous, so the deny list is checked again afterwards, and a client whose user was revoked meanwhile must retry.
 *
 * Permissions come from the login if it specifies them, otherwise from the authorizer, and otherwise from the ACL file
 * (`defaultPermissions`).
 */
export class ClientGate {
  readonly denyList: DenyList;
  readonly failingLogins: FailingLogins;
  /** Revocations, by user. */
  readonly revocations: Revocations;
  /** False if a client can claim any user name. */
  readonly verifiesUsers: boolean;
  readonly ignoresNames: boolean;
  readonly defaultPermissions: ClientGateDeps['defaultPermissions'];
  readonly clientIds: OwnedNames;
  readonly #groups: OwnedNames;
  readonly #deps: ClientGateDeps;
  readonly #reconnectDelays: ReconnectDelays;
  readonly #log: LimitedLog;

  constructor(deps: ClientGateDeps) {
    const { clock, logger, logins = [], authMethods = {}, connectsPerMinuteMax = 0, sibling } = deps;
    this.#deps = deps;
    this.revocations = deps.revocations ?? new Revocations();
    this.denyList = sibling?.denyList ?? new DenyList(clock);
    this.failingLogins = sibling?.failingLogins ?? new FailingLogins(clock);
    this.verifiesUsers = logins.length + Object.keys(authMethods).length > 0;
    this.ignoresNames = deps.ignoresNames ?? false;
    this.defaultPermissions = deps.defaultPermissions;
    this.clientIds = new OwnedNames(deps.clientIds, deps.isTenant);
    this.#groups = new OwnedNames(deps.sharedGroups, deps.isTenant);
    this.#reconnectDelays =
      sibling === undefined ? new ReconnectDelays(connectsPerMinuteMax) : sibling.#reconnectDelays;
    this.#log = new LimitedLog(logger, clock);
  }

  /** Whether `sharedGroups` lets a user join the group of a shared subscription. */
  mayJoin(user: string | undefined, group: string | undefined): boolean {
    // The empty group stands for a subscription with the prefix `$queue/`.
    return group === undefined || this.#groups.allows(user, group === '' ? '$queue' : group);
  }

  /** Whether `sharedGroups` names a group for a user, which may then join the members of other users. */
  listsGroup(user: string | undefined, group: string): boolean {
    return this.#groups.lists(user, group === '' ? '$queue' : group);
  }

  /** Calls `proceed` synchronously, or after a delay if the client connects too often. */
  throttle({ clientId, user, remote }: ConnectAttempt, proceed: () => void): void {
    const { clock, counters } = this.#deps;
    const delayMs = this.#reconnectDelays.take(toClusterName(findClaimedTenant(user), clientId), remote, clock.now());
    if (delayMs === 0) {
      proceed();
      return;
    }
    counters.connectsDelayed += 1;
    const fields = { clientId: clientId.slice(0, 200), remote };
    this.#log.warn(
      'an MQTT client connects in a loop and is slowed down; check whether two clients have its id',
      fields,
    );
    clock.setTimer(after(clock.now(), delayMs), proceed);
  }

  /** Checks the deny list and the logins. Never throws or rejects. */
  authenticate(attempt: ConnectAttempt): Verdict | Promise<Verdict> {
    if (this.#isDenied(attempt)) return banned;
    if (this.verifiesUsers && attempt.password !== undefined) {
      return this.#limitFailures(attempt, () => this.#runLogins(attempt));
    }
    return this.verifiesUsers ? this.#runLogins(attempt) : this.#toVerdict(admitted, attempt, this.revocations.count);
  }

  /** Begins an exchange of enhanced authentication. Returns `undefined` for an unknown method. */
  beginExchange(method: string, attempt: ConnectAttempt): NextAuthStep | undefined {
    const { authMethods = {} } = this.#deps;
    const begin = Object.hasOwn(authMethods, method) ? authMethods[method] : undefined;
    if (begin === undefined) return undefined;
    let exchange: BrokerAuthExchange | undefined;
    const revocationCount = this.revocations.count;
    return async (data) => {
      if (this.#isDenied(attempt)) return banned;
      // The limit for failed attempts compares passwords to recognise an attempt that merely repeats an earlier one. An
      // exchange carries the secret in its own data, so different guesses could all have the same password. Omit the
      // password, so that none of them is taken for a repetition.
      const step = await this.#limitFailures({ ...attempt, password: undefined }, async () => {
        const result = await callExchange((bytes) => (exchange ??= begin(attempt))(bytes), data, attempt, this.#log);
        if (result.kind !== 'continue') this.failingLogins.note(begin, findLoginError(result, true));
        return result;
      });
      if (step.kind === 'continue') return step;
      return {
        ...this.#hookResultToVerdict(step, attempt, revocationCount),
        ...('data' in step && { data: step.data }),
      };
    };
  }

  /**
   * Checks the deny list before the login. The list names a tenant's client ids together with the tenant, which is only
   * a claim until the login has verified it. So for a client that claims a tenant, only the user name and the address
   * are checked now.
   */
  #isDenied(attempt: ConnectAttempt): boolean {
    const { denyList } = this;
    return findClaimedTenant(attempt.user) === undefined
      ? denyList.denies(attempt)
      : denyList.deniesBeforeLogin(attempt);
  }

  /** Runs a credential check under the limit for failed attempts. */
  #limitFailures<Result>(attempt: ConnectAttempt, check: () => Promise<Result>): Promise<Result | ThrottledLogin> {
    const { failedLoginLimit: guesses, mayBeToken, findsSecretsByUser = false } = this.#deps;
    if (guesses === undefined) return check();
    const hidesAccount = mayBeToken?.(attempt.user ?? '');
    return guardLogin(guesses, 'mqtt', { ...attempt, hidesAccount, countsByClientId: !findsSecretsByUser }, check);
  }

  async #runLogins(attempt: ConnectAttempt): Promise<Verdict> {
    const revocationCount = this.revocations.count;
    for (const login of this.#deps.logins ?? []) {
      const result = await callLogin(login, attempt, this.#log);
      if (result.kind === 'next') continue;
      const isHook = this.#deps.hooks?.has(login) === true;
      this.failingLogins.note(login, findLoginError(result, isHook));
      return isHook
        ? this.#hookResultToVerdict(result, attempt, revocationCount)
        : this.#toVerdict(result, attempt, revocationCount);
    }
    return badCredentials;
  }

  /**
   * Like `#toVerdict`, but ignores revocations that the application itself made during the login. For example, a hook
   * may give the device a new secret at each login. That revokes the device's user, so the very client that the hook
   * has just admitted would be refused.
   */
  #hookResultToVerdict(
    admission: BrokerAdmission | Admitted,
    attempt: ConnectAttempt,
    revocationCount: number,
  ): Verdict {
    if (admission.kind === 'refused') return admission;
    return this.#toVerdict(
      admission,
      attempt,
      this.revocations.afterHook(admission.user ?? attempt.user ?? '', revocationCount),
    );
  }

  /**
   * Turns the result of a login into the verdict. `revocationCount` is `revocations.count` from before the login began,
   * so that a revocation during the check is noticed.
   */
  #toVerdict(admission: BrokerAdmission | Admitted, attempt: ConnectAttempt, revocationCount: number): Verdict {
    if (admission.kind === 'refused') return admission;
    const { clientId, remote, user: claimedUser } = attempt;
    // A login may replace the user name that the client has sent, and may set a time at which the admission expires.
    const { user = claimedUser, untilMs } = admission;
    // Check the deny list again: the login may have returned another user, and the list may have changed meanwhile.
    const tenant = 'principal' in admission ? admission.principal.scope.tenant?.name : undefined;
    if (this.denyList.denies({ clientId: toClusterName(tenant, clientId), user, remote })) return banned;
    // The admission has already expired. `majorityMs` is the wall time on which most nodes agree.
    if (untilMs !== undefined && untilMs <= majorityMs(this.#deps.clock)) return badCredentials;
    const names = { clientId, user, remote };
    // A built-in login may return a complete `Principal`. For any other admission, it is built here.
    const authorizerPermissions =
      'principal' in admission ? undefined : this.#findAuthorizerPermissions(admission, names);
    const principal =
      'principal' in admission
        ? admission.principal
        : this.#toPrincipal({ ...authorizerPermissions?.permissions, ...admission }, names, revocationCount);
    // The user's password or permissions changed while the login ran. `unavailable` makes the client try again, and
    // that attempt is checked against the new ones.
    if (principal.revoked.cancelled) return { kind: 'refused', reason: 'unavailable' };
    // Fast path for the common case, in which all three optional fields are undefined. The spread below is slow when
    // thousands of clients connect together.
    if ((admission.user ?? untilMs ?? authorizerPermissions) === undefined) return { kind: 'admitted', principal };
    return {
      kind: 'admitted',
      principal,
      ...withoutUndefined({ user: admission.user, untilMs, asked: authorizerPermissions }),
    };
  }

  /**
   * Creates the authorizer's state for a client, unless its login specifies both the publish and the subscribe
   * permissions.
   */
  #findAuthorizerPermissions(
    { mayPublish, maySubscribe }: BrokerGrant,
    client: ClientNames,
  ): AuthorizerPermissions | undefined {
    const { authorizer, clock, defaultPermissions } = this.#deps;
    if (authorizer === undefined || (mayPublish !== undefined && maySubscribe !== undefined)) return undefined;
    return new AuthorizerPermissions({ clock, authorizer, client, aclPermissions: defaultPermissions?.(client) });
  }

  /**
   * Builds the principal from what a login has granted. `grant.pass` is what the login has learned about a device's
   * secret, such as when it was issued. It is attached to the principal for the device gateway.
   */
  #toPrincipal(grant: BrokerGrant, names: ClientNames, revocationCount: number): Principal {
    const { packetsPerSecondMax, bytesPerSecondMax, pass } = grant;
    const { user } = names;
    const principal = new Principal({
      name: user ?? '',
      grants: admissionToGrants({ ...this.#deps.defaultPermissions?.(names), ...grant }),
      ...((packetsPerSecondMax ?? bytesPerSecondMax) !== undefined && {
        quotas: { packetsPerSecondMax, bytesPerSecondMax },
      }),
      ...(user !== undefined &&
        this.verifiesUsers && { revoked: this.revocations.signalOf(user, revocationCount, pass?.secretSinceMs) }),
    });
    return attachPass(principal, pass);
  }
}

/**
 * Returns why a login could not decide. A hook may catch its own errors and refuse with `unavailable`. A built-in login
 * also uses that reason for passing states, such as a failover of the device directory.
 */
function findLoginError(result: BrokerAdmission | Admitted, isHook: boolean): string | undefined {
  if (result instanceof LoginFailure) return result.error;
  const isUnavailable = isHook && result.kind === 'refused' && result.reason === 'unavailable';
  return isUnavailable ? 'its function refuses them as unavailable' : undefined;
}

/**
 * Returns the tenant that a user name claims. It does not check that the tenant exists, because the response would
 * reveal that to an unauthenticated client.
 */
function findClaimedTenant(user = ''): string | undefined {
  const tenant = findTenant(user) ?? readLoginName(user).tenant;
  return tenant !== undefined && tenantName.pattern.test(tenant) ? tenant : undefined;
}

const admitted: BrokerAdmission = { kind: 'admitted' };
const banned: Verdict = { kind: 'refused', reason: 'banned' };
const badCredentials: Verdict = { kind: 'refused', reason: 'bad-credentials' };

/**
 * Delays clients that reconnect in a loop. It counts by client id and host, so nobody can slow down a client from
 * another host.
 */
class ReconnectDelays {
  readonly #perMinuteMax: number;
  /** Attempts in the current minute. The key is a hash, because client ids can be long. */
  readonly #counts = new Map<number, number>();
  #windowStartMs = Number.NEGATIVE_INFINITY;

  /** A `perMinuteMax` of 0 disables the delays. */
  constructor(perMinuteMax: number) {
    this.#perMinuteMax = perMinuteMax;
  }

  /** Counts an attempt. Returns how many milliseconds it has to wait. */
  take(clientId: string, remote: string, now: MonotonicMs): number {
    if (this.#perMinuteMax === 0) return 0;
    if (now - this.#windowStartMs >= 60_000 || this.#counts.size >= clientsMax) {
      this.#windowStartMs = now;
      this.#counts.clear();
    }
    // The port is cut off the address. The shift keeps the key a small integer, which needs no heap allocation.
    const key = hashText(clientId, hashText(remote.slice(0, remote.lastIndexOf(':')))) >>> 2;
    const count = (this.#counts.get(key) ?? 0) + 1;
    this.#counts.set(key, count);
    return count <= this.#perMinuteMax ? 0 : retryDelayMs(reconnectBackoff, count - this.#perMinuteMax - 1);
  }
}

const clientsMax = 200_000;
/** Backoff for reconnects. The maximum is shorter than the CONNACK timeout of common clients. */
const reconnectBackoff: Backoff = { backoffMs: 100, backoffMaxMs: 3000 };
