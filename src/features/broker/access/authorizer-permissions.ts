import { after, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { findEntryCost } from '../../../cluster/access/machine/quotas.ts';
import type { Qos } from '../../../io/mqtt/machine/packets.ts';
import { matchesFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { BrokerRights } from '../access.ts';
import type { ClientNames } from './topic-rules.ts';

/** The parts of a PUBLISH that are authorized. */
export interface PublishAttempt {
  readonly topic: string;
  readonly qos: Qos;
  readonly retain: boolean;
}

/** The parts of a subscription that are authorized. */
export interface SubscribeAttempt {
  readonly filter: string;
  readonly group: string | undefined;
  readonly qos: Qos;
}

/** A request to an authorizer. */
export interface AuthorizerRequest extends PublishAttempt {
  readonly action: 'publish' | 'subscribe';
  readonly group?: string | undefined;
}

/** An authorizer's decision. `ignore` defers to the ACL file. */
export type AuthorizerDecision = 'allow' | 'deny' | 'ignore';

/** An external service that authorizes topics and filters. */
export interface Authorizer {
  readonly cacheMs: number;
  readonly cacheMax: number;
  /** Resolves with `undefined` if the service has failed. It MUST NOT reject, and MUST have a timeout. */
  authorize(client: ClientNames, request: AuthorizerRequest): Promise<AuthorizerDecision | undefined>;
}

export interface AuthorizerPermissionsDeps {
  readonly clock: Pick<Clock, 'now'>;
  readonly authorizer: Authorizer;
  readonly client: ClientNames;
  /** The permissions from the ACL file. If undefined, `ignore` means deny. */
  readonly aclPermissions: BrokerRights | undefined;
}

/**
 * The permissions of one connection, as an external authorizer decides them. Permission checks are synchronous, so the
 * broker first fetches the decisions for a packet with `preparePublish` or `prepareFilters`. Anything that was not
 * prepared is denied.
 */
export class AuthorizerPermissions {
  readonly #deps: AuthorizerPermissionsDeps;
  #cache: BoundedMap<string, { readonly ruling: AuthorizerDecision; readonly until: MonotonicMs }> | undefined;
  /** The decision for the PUBLISH that is handled next. */
  #prepared: { readonly topic: string; readonly decision: AuthorizerDecision } | undefined;
  /** Decisions for the session's subscriptions and for the filters of the last request. */
  #filters = new Map<string, { readonly filter: string; readonly decision: AuthorizerDecision }>();
  #reportBytes: ((bytes: number) => void) | undefined;
  #reportedBytes = 0;
  #filterBytes = 0;
  /** Heap cost of the longest key that the cache has had. Each entry is charged this much. */
  #keyBytes = 0;

  constructor(deps: AuthorizerPermissionsDeps) {
    this.#deps = deps;
  }

  /** From now on, reports each change in the heap size of the cached decisions to `count`. */
  reportHeapUseTo(count: (bytes: number) => void): void {
    this.#reportBytes = count;
    this.#recount();
  }

  #recount(): void {
    if (this.#reportBytes === undefined) return;
    const bytes = this.#filterBytes + (this.#cache?.size ?? 0) * this.#keyBytes;
    this.#reportBytes(bytes - this.#reportedBytes);
    this.#reportedBytes = bytes;
  }

  get permissions(): Required<BrokerRights> {
    const { aclPermissions } = this.#deps;
    return {
      mayPublish: (topic) => {
        const decision = this.#prepared?.topic === topic ? this.#prepared.decision : 'deny';
        return decision === 'ignore' ? aclPermissions?.mayPublish?.(topic) === true : decision === 'allow';
      },
      maySubscribe: (filter, group) => {
        const decision = this.#filters.get(keyOf({ filter, group }))?.decision;
        return decision === 'ignore' ? aclPermissions?.maySubscribe?.(filter, group) === true : decision === 'allow';
      },
      mayRead: (topic) => this.#mayRead(topic),
    };
  }

  /**
   * Fetches the decision for a PUBLISH. Returns `undefined` if it is cached. Otherwise resolves with whether the
   * service has responded.
   */
  preparePublish({ topic, qos, retain }: PublishAttempt): Promise<boolean> | undefined {
    const { clock, authorizer, client } = this.#deps;
    const key = `${qos}${Number(retain)}${topic}`;
    const cache = (this.#cache ??= new BoundedMap(authorizer.cacheMax));
    const cached = cache.get(key);
    const isCached = cached !== undefined && clock.now() < cached.until;
    this.#prepared = isCached ? { topic, decision: cached.ruling } : undefined;
    if (isCached) return undefined;
    return authorizer.authorize(client, { action: 'publish', topic, qos, retain }).then((decision) => {
      if (decision === undefined) return false;
      this.#prepared = { topic, decision };
      cache.set(key, { ruling: decision, until: after(clock.now(), authorizer.cacheMs) });
      this.#keyBytes = Math.max(this.#keyBytes, findEntryCost(key));
      this.#recount();
      return true;
    });
  }

  /**
   * Fetches the decisions for `requested`, and drops older ones that are not in `subscribed`. Resolves with whether the
   * service has responded.
   */
  async prepareFilters(
    requested: readonly SubscribeAttempt[],
    subscribed: Iterable<SubscribeAttempt>,
  ): Promise<boolean> {
    const { authorizer, client } = this.#deps;
    const keys = new Set(Array.from(subscribed, keyOf));
    const filters = new Map([...this.#filters].filter(([key]) => keys.has(key)));
    for (let at = 0; at < requested.length; at += concurrentRequestsMax) {
      const requests = requested.slice(at, at + concurrentRequestsMax).map(async ({ filter, group, qos }) => {
        const decision = await authorizer.authorize(client, {
          action: 'subscribe',
          topic: filter,
          group,
          qos,
          retain: false,
        });
        if (decision !== undefined) filters.set(keyOf({ filter, group }), { filter, decision });
        return decision;
      });
      if ((await Promise.all(requests)).includes(undefined)) return false;
    }
    this.#filters = filters;
    this.#filterBytes = 0;
    // Each entry holds its filter twice: in the key and in the value.
    for (const key of filters.keys()) this.#filterBytes += 2 * findEntryCost(key);
    this.#recount();
    return true;
  }

  /**
   * A topic is readable if an allowed filter matches it, and unreadable if only denied filters do. Otherwise the ACL
   * file decides.
   */
  #mayRead(topic: string): boolean {
    let isDenied = false;
    let isIgnored = false;
    for (const { filter, decision: ruling } of this.#filters.values()) {
      if (!matchesFilter(filter, topic)) continue;
      if (ruling === 'allow') return true;
      if (ruling === 'deny') isDenied = true;
      else isIgnored = true;
    }
    return (isIgnored || !isDenied) && this.#deps.aclPermissions?.mayRead?.(topic) === true;
  }
}

/** Maximum number of concurrent authorizer requests per client. */
const concurrentRequestsMax = 8;

/** The key of a subscription's decision. `group` is that of a shared subscription, and `#` stands for none. */
function keyOf({ filter, group = '#' }: Pick<SubscribeAttempt, 'filter' | 'group'>): string {
  return `${group}/${filter}`;
}
