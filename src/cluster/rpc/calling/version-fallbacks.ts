import type { Logger } from '../../../base/logger.ts';
import type { ServiceDescription, ServiceInstance } from '../api.ts';
import { satisfiesVersion } from '../machine/versions.ts';

/** Calls of this node have gone to a version of a service that may lack some of their fields. */
export interface VersionFallback {
  readonly service: string;
  /** The version of the caller's contract. */
  readonly expected: string;
  /** The version of the instance. */
  readonly served: string;
}

interface InstanceView {
  instances(service: string): readonly ServiceInstance[];
  isReachable(instance: ServiceInstance): boolean;
}

/**
 * The current version fallbacks of a node, for its log and its health check. One lasts from its first call until the
 * last instance of the served version has gone. Unless it is pinned, it also ends when a suitable instance is reachable.
 */
export class VersionFallbacks {
  readonly #logger: Logger;
  readonly #current = new Map<string, { readonly fallback: VersionFallback; readonly isPinned: boolean }>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  list(): readonly VersionFallback[] {
    return Array.from(this.#current.values(), ({ fallback }) => fallback);
  }

  /**
   * Records that a call with the contract `expected` goes to an instance that does not satisfy its version. `isPinned`
   * says that the call's filter has selected it although a suitable instance is reachable.
   */
  add(expected: ServiceDescription, instance: ServiceInstance, isPinned: boolean): void {
    const fallback = { service: expected.name, expected: expected.version, served: instance.service.version };
    const key = `${fallback.service} ${fallback.expected} ${fallback.served}`;
    if (this.#current.has(key)) return;
    this.#current.set(key, { fallback, isPinned });
    const text = 'calls go to a version of a service that may drop their new fields: upgrade its instances';
    this.#logger.warn(text, { ...fallback, node: instance.node });
  }

  /** Ends the fallbacks that a change of instances, links or members has resolved. */
  update(cluster: InstanceView): void {
    for (const [key, { fallback, isPinned }] of this.#current) {
      const { service, expected, served } = fallback;
      const instances = cluster.instances(service);
      const isSatisfied = instances.some(
        (one) => satisfiesVersion(one.service.version, expected) && cluster.isReachable(one),
      );
      const isServed = instances.some((one) => one.service.version === served);
      if (!isServed || (isSatisfied && !isPinned)) this.#current.delete(key);
    }
  }
}
