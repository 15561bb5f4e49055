import type { Clock } from '../../base/clock.js';
import { createYield } from '../../base/time/turns.js';
import type { DataKeys } from '../../host/data-keys.js';
import { type ResourceSet, sourceOf, type StoredResource } from './stored-resource.js';

/** `show` returns the YAML of a resource with its secrets hidden. */
export interface SearchDeps {
  readonly keys: DataKeys;
  readonly clock: Clock;
  readonly show: (resource: StoredResource) => Promise<string>;
}

/** A document that matches none of these words has no secret, and need not be parsed. */
const maybeSecret = /key|passw|passphrase|pwd|secret|token|auth|cookie|credential|headers|:\/\//i;

/**
 * Without a data key, which encrypts stored secrets, the passwords in resources are stored as plain text. Returns a
 * function that searches the resources on such a node, and triggers the warning about that when it finds a secret. It
 * checks each resource only once.
 */
export function createSecretSearch({ keys, clock, show }: SearchDeps): (resources: ResourceSet) => Promise<void> {
  const seen = new WeakSet<StoredResource>();
  return async (resources) => {
    const pause = createYield(clock);
    for (const resource of resources.values()) {
      if (!keys.wouldWarn) return;
      const source = sourceOf(resource);
      if (seen.has(resource) || !maybeSecret.test(source)) continue;
      seen.add(resource);
      if (secretFile.test(source) || (await show(resource)) !== source) return keys.notePlain();
      await pause();
    }
  };
}

const secretFile = /(?:key|password|passphrase|secret|token|credentials): +!file /i;
