import { ClusterError } from '../../base/errors.ts';
import { parsePattern } from '../../base/topic.ts';
import { isTelemetryTopic } from '../bus/followers.ts';
import { type Action, always, type Grants, type NamedDevice, type Subjects } from './grants.ts';
import { neverRevoked, type RevokedSignal } from './revocations.ts';
import {
  findOwnFilter,
  findOwnMqttTopic,
  hasClient,
  hasTopic,
  hasWrittenTopic,
  listEdgePrefixes,
  type Scope,
} from './scope.ts';
import {
  isFileStream,
  isNodeStatusTopic,
  isSystemMqttTopic,
  isSystemService,
  isSystemTopic,
  createFileStreamRefusal,
  createStatusEventRefusal,
} from './system-names.ts';
import type { Payer, Quotas } from './machine/quotas.ts';
import { toTenantPayer } from './tenant.ts';
import { findOwnName, findTenant, isTenantMqttTopic, mqttRootOf } from '../../base/tenant-names.ts';

/** The quotas of a principal, plus the rate limits with which a login can override those of its listener. */
interface OwnQuotas extends Quotas {
  /** Packet rate limit of each MQTT connection. */
  readonly packetsPerSecondMax?: number | undefined;
  /** Byte rate limit of each MQTT connection. */
  readonly bytesPerSecondMax?: number | undefined;
}

/** The outcome of a login, from which a `Principal` is created. */
export interface PrincipalInfo {
  /** Empty for a client that gave no name. */
  readonly name: string;
  readonly grants: Grants;
  readonly scope?: Scope;
  readonly quotas?: OwnQuotas | undefined;
  readonly revoked?: RevokedSignal;
  /**
   * Set if the login is an API token. It has the principal that created the token, so that an error can say whether
   * only the token is missing a permission, or its creator too.
   */
  readonly token?: { readonly id: string; readonly creator: Principal; hasExpired(): boolean };
}

/** The actions whose subject is a single string. */
export type Permission = { [A in Action]: Subjects[A] extends string ? A : never }[Action];

/**
 * An authenticated caller from outside the cluster, such as an account, a device or an API token. Every entry point,
 * such as the console or the MQTT broker, delegates authorization to it and has no rules of its own.
 *
 * An *action* is what the caller attempts, such as `publish`, and its *subject* is the target, such as a topic. A
 * *grant* is the login's predicate for one action. The *scope* confines the caller to a tenant, a topic prefix or a set
 * of devices, whatever its grants say.
 *
 * `allows` makes the decision, in these steps:
 * 1. The principal must not be revoked, and must have a grant for the action.
 * 2. For a tenant, `tenantRestrictions` translates the subject to the tenant's own names, or rejects it.
 * 3. `scopeRestrictions` rejects reserved system names and anything outside the scope, which no permission can
 *    override.
 * 4. The grant decides about the resulting subject.
 *
 * The grants of a principal never change. When an account changes, its principal is revoked permanently, and the caller
 * must obtain a new one. See docs/decisions/0051-one-principal.md.
 */
export class Principal {
  readonly name: string;
  readonly scope: Scope;
  /** The key under which the principal's resource usage is counted. */
  readonly owner: string;
  readonly quotas: OwnQuotas;
  /** The name of the principal's tenant, a customer who shares the cluster and sees only its own names. */
  readonly tenant: string | undefined;
  /**
   * Within a tenant, `owner` and `quotas` are those of the tenant, and this field has those of the login itself.
   * Undefined outside a tenant.
   */
  readonly part: Payer | undefined;
  /** Fires when the principal loses all permissions. The entry point MUST then close the principal's connections. */
  readonly revoked: RevokedSignal;
  readonly #grants: Grants;
  readonly #token: PrincipalInfo['token'];
  /** A copy of this principal without `scope.topics`, which `allowsAtGateway` creates on first use. */
  #withoutTopics: Principal | undefined;

  constructor({
    name,
    grants,
    scope = unrestricted,
    quotas = unrestricted,
    revoked = neverRevoked,
    token,
  }: PrincipalInfo) {
    this.name = name;
    const payer = scope.tenant && toTenantPayer(scope.tenant, { owner: name, quotas });
    this.owner = payer?.owner ?? name;
    this.scope = scope;
    this.quotas = payer?.quotas ?? quotas;
    this.tenant = payer?.tenant;
    this.part = payer?.part;
    this.revoked = revoked;
    this.#grants = grants;
    this.#token = token;
  }

  /**
   * Returns true if the principal is not revoked, the subject is in scope and not reserved for the system, and the
   * login grants it.
   */
  allows<A extends Action>(action: A, subject: Subjects[A]): boolean {
    const grant: ((subject: Subjects[A]) => boolean) | undefined = this.#grants[action];
    if (grant === undefined || this.revoked.cancelled) return false;
    const { tenant } = this.scope;
    const tenantSubject = tenant === undefined ? subject : tenantRestrictions[action](subject, tenant.name);
    const scopedSubject = tenantSubject === undefined ? undefined : scopeRestrictions[action](tenantSubject, this);
    return scopedSubject !== undefined && grant(scopedSubject);
  }

  /**
   * Like `allows`, for a message that goes through the broker's device gateway.
   *
   * For a principal that is restricted to some devices, `allows` refuses a topic that a device protocol assigns to
   * other devices, or to many devices at once (`scope.topics`). The gateway checks the actual device of each message
   * with the action `speak`, so this method skips that restriction.
   */
  allowsAtGateway(action: 'mqtt-publish' | 'mqtt-read', topic: string): boolean {
    if (this.allows(action, topic)) return true;
    const { name, scope, revoked } = this;
    if (scope.devices === undefined) return false;
    this.#withoutTopics ??= new Principal({
      name,
      grants: this.#grants,
      scope: { ...scope, topics: undefined },
      revoked,
    });
    return this.#withoutTopics.allows(action, topic);
  }

  /** Throws `unauthorized` unless the principal has the permission. */
  require(permission: Permission, name: string): void {
    if (this.allows(permission, name)) return;
    if (permission === 'publish' && isStatusEventTopic(name, this)) throw createStatusEventRefusal();
    if (permission === 'edge-publish' && isHubStatusEventTopic(name, this)) throw createStatusEventRefusal();
    if (permission === 'follow' && isFileStream(name)) throw createFileStreamRefusal();
    // An account gets `edge-publish` from its permission `publish`, so the error names that one.
    throw this.#createRefusal(
      permission === 'edge-publish' ? 'publish' : permission,
      name,
      this.#token?.creator.allows(permission, name),
    );
  }

  /**
   * Throws `unauthorized` unless the principal may subscribe to a pattern, and `invalid-topic`. A wildcard pattern
   * generally needs only some `subscribe` permission, because each event is then checked with `receive`.
   */
  requirePattern(pattern: string): void {
    if (this.#allowsPattern(pattern)) return;
    throw this.#createRefusal('subscribe', pattern, this.#token && this.#token.creator.#allowsPattern(pattern));
  }

  /** Checks whether the principal has a grant for an action, regardless of the subject. */
  hasAny(action: Action): boolean {
    return this.#grants[action] !== undefined && !this.revoked.cancelled;
  }

  /** True if the principal may read every MQTT topic, so that its messages need no check while it is connected. */
  get readsAllMqtt(): boolean {
    return this.#grants['mqtt-read'] === always && this.scope === unrestricted;
  }

  #allowsPattern(pattern: string): boolean {
    return parsePattern(pattern).every(({ text, exact }) => {
      // Subscribing to traces or logs makes the nodes produce them, so the permission must cover the whole pattern. To
      // test that, each wildcard is replaced by the dummy segment `%`.
      if (isTelemetryTopic(text)) return this.allows('subscribe', text.replaceAll('**', '%/%').replaceAll('*', '%'));
      return exact && !pattern.includes(',') ? this.allows('subscribe', text) : this.hasAny('subscribe');
    });
  }

  #createRefusal(permission: Permission, name: string, isCreatorAllowed = false): ClusterError {
    const token = this.#token;
    const missing = `lacks the permission ${permission} for ${JSON.stringify(name.slice(0, 200))}`;
    let text = `${this.name} ${missing}`;
    if (token !== undefined && isCreatorAllowed) {
      text =
        token.hasExpired() || this.revoked.cancelled
          ? `the API token ${token.id} has expired or was revoked: use a new one`
          : `the API token ${token.id} ${missing}, although ${this.name} has it: create a token with this permission`;
    }
    return new ClusterError('unauthorized', text, { ran: false });
  }
}

/** The shared empty default for scope and quotas. Comparing with it by identity is a fast test for "no scope". */
const unrestricted = Object.freeze({});

/**
 * The restrictions that no permission can override. For each action, returns the subject in the form that the
 * principal's permissions use, or `undefined` to refuse it. The `has…` functions check whether the scope includes
 * something. An *edge* is a node at another site that connects to this cluster, its *hub*.
 */
const scopeRestrictions: {
  readonly [A in Action]: (subject: Subjects[A], principal: Principal) => Subjects[A] | undefined;
} = {
  publish: (topic, principal) => (isStatusEventTopic(topic, principal) ? undefined : findWritable(topic, principal)),
  request: (topic, { scope }) => (!isSystemTopic(topic) && hasTopic(scope, topic) ? topic : undefined),
  answer: findWritable,
  subscribe: (topic, { scope }) => (hasTopic(scope, topic) ? topic : undefined),
  receive: (event, principal) => {
    const [{ scope }, { topic, value }] = [principal, event];
    // A principal that is restricted to some devices gets an event about an MQTT client only if that client is one of
    // its devices, or if it may view all clients.
    return hasTopic(scope, topic, value) && (hasClient(scope, topic, value) || mayViewClients(principal))
      ? event
      : undefined;
  },
  call: findApplicationService,
  serve: findApplicationService,
  follow: (stream) => (isFileStream(stream) ? undefined : stream),
  append: (stream) => (isFileStream(stream) ? undefined : stream),
  start: (job) => job,
  work: (job) => job,
  consume: (consumer) => (isFileStream(consumer) ? undefined : consumer),
  provide: findApplicationService,
  join: (group) => group,
  view: (area) => area,
  manage: (area) => area,
  edge: (name) => name,
  'edge-publish': (topic, principal) =>
    isHubStatusEventTopic(topic, principal) ? undefined : findWritable(topic, principal),
  // System topics are refused unless the stream names the topic explicitly, as when a hub collects the audit logs of
  // its edges. That is safe because a record is only stored and not published, so no node acts on it.
  record: (record, { scope }) => {
    const isReserved = !record.isAskedFor && isSystemTopic((scope.prefix ?? '') + record.topic);
    return !isReserved && hasWrittenTopic(scope, record.topic, record.value) ? record : undefined;
  },
  speak: (device, { scope }) => (hasDevice(scope, device) ? device : undefined),
  'take-over': (request, { scope }) => (hasDevice(scope, request.device) ? request : undefined),
  // A client id must not look like the cluster-wide name of a tenant's client.
  'mqtt-session': (clientId) => (findTenant(clientId) === undefined ? clientId : undefined),
  'mqtt-publish': (topic, { scope }) => (isSystemMqttTopic(topic) ? undefined : findOwnMqttTopic(scope, topic)),
  'mqtt-subscribe': (request, { scope }) => {
    if (isTenantMqttTopic(request.filter)) return undefined;
    return scope === unrestricted ? request : findOwnFilter(scope, request);
  },
  'mqtt-read': (topic, principal) => {
    const { scope } = principal;
    const isHidden =
      scope.devices !== undefined && /^\$SYS\/brokers\/[^/]*\/clients\//.test(topic) && !mayViewClients(principal);
    return isHidden || isTenantMqttTopic(topic) ? undefined : findOwnMqttTopic(scope, topic);
  },
};

/**
 * Whether the principal may see all MQTT clients. The console area `clients` shows all of them, even to an account that
 * is restricted to some devices.
 */
function mayViewClients(principal: Principal): boolean {
  return principal.allows('view', 'clients');
}

/** The console areas in which a tenant has data of its own. */
const tenantAreas: ReadonlySet<string> = new Set([
  'devices',
  'alarms',
  'rules',
  'clients',
  'streams',
  'resources',
  'audit',
  'files',
]);

/**
 * The restrictions for tenants, applied before `scopeRestrictions`. For each action, returns the subject without the
 * tenant's prefix, or `undefined` if it does not belong to the tenant or tenants may not use the action.
 *
 * MQTT topics, client ids and devices arrive with the prefix, which is checked and removed here. Bus topics and stream
 * names arrive without it and pass unchanged: the tenant's view of the bus or the streams adds the prefix after this
 * check.
 */
const tenantRestrictions: {
  readonly [A in Action]: (subject: Subjects[A], tenant: string) => Subjects[A] | undefined;
} = {
  publish: (topic) => topic,
  request: (topic) => topic,
  subscribe: (topic) => topic,
  receive: (event) => event,
  follow: (stream) => stream,
  append: (stream) => stream,
  start: () => undefined,
  work: () => undefined,
  consume: () => undefined,
  provide: () => undefined,
  join: () => undefined,
  answer: () => undefined,
  call: () => undefined,
  serve: () => undefined,
  edge: () => undefined,
  'edge-publish': () => undefined,
  record: () => undefined,
  view: (area) => (tenantAreas.has(area) ? area : undefined),
  manage: (area) => (tenantAreas.has(area) ? area : undefined),
  speak: findTenantDevice,
  'take-over': ({ device, topics }, tenant) => {
    const tenantDevice = findTenantDevice(device, tenant);
    return tenantDevice && { device: tenantDevice, topics };
  },
  'mqtt-session': (clientId, tenant) => findOwnName(tenant, clientId),
  'mqtt-publish': findTenantTopic,
  'mqtt-subscribe': ({ filter, group }, tenant) => {
    const tenantFilter = findTenantTopic(filter, tenant);
    return tenantFilter === undefined ? undefined : { filter: tenantFilter, group };
  },
  'mqtt-read': findTenantTopic,
};

function findTenantDevice({ product, id }: NamedDevice, tenant: string): NamedDevice | undefined {
  const tenantProduct = findOwnName(tenant, product);
  return tenantProduct === undefined ? undefined : { product: tenantProduct, id };
}

function findTenantTopic(topic: string, tenant: string): string | undefined {
  const root = mqttRootOf(tenant);
  return topic.startsWith(root) ? topic.slice(root.length) : undefined;
}

/**
 * Checks whether a topic carries the status events that only nodes may publish, such as a device going online. This
 * includes such topics below the prefix of an edge.
 */
function isStatusEventTopic(topic: string, { scope }: Principal): boolean {
  if (isNodeStatusTopic(topic)) return true;
  return (
    scope.prefix === undefined &&
    listEdgePrefixes(scope, topic).some(({ length }) => isNodeStatusTopic(topic.slice(length)))
  );
}

/**
 * Checks whether an edge would publish a status event inside a tenant, or about an edge. That is refused, because the
 * tenants and edges of an edge are not those of its hub.
 */
function isHubStatusEventTopic(topic: string, { scope }: Principal): boolean {
  return isNodeStatusTopic(topic) && /^\/(?:\$tenant|edge-state)\//.test(`${scope.prefix ?? ''}${topic}`);
}

/**
 * Returns the topic if the principal may write to it. The principal's prefix is added to the topic after this check.
 */
function findWritable(topic: string, { scope }: Principal): string | undefined {
  const prefixedTopic = scope.prefix === undefined ? topic : scope.prefix + topic;
  return !isSystemTopic(prefixedTopic) && hasWrittenTopic(scope, topic) ? topic : undefined;
}

function findApplicationService(service: string): string | undefined {
  return isSystemService(service) ? undefined : service;
}

/**
 * Checks whether a device is in scope. The events of a device are published without a topic prefix, so a principal that
 * is confined to a prefix cannot act as a device.
 */
function hasDevice({ prefix, devices }: Scope, { product, id }: NamedDevice): boolean {
  if (findTenant(product) !== undefined) return false;
  return prefix === undefined && (devices === undefined || devices.has(`${product}/${id}`));
}
