import type { Clock } from '../../base/clock.js';
import { createYield } from '../../base/time/turns.js';
import type { DataKeys } from '../../host/data-keys.js';
import { type ResourceSet, sourceOf, type StoredResource } from './stored-resource.js';

/** What the search needs. `show` gives the text of a resource with its secrets hidden. */
export interface SearchDeps {
  readonly keys: DataKeys;
  readonly clock: Clock;
  readonly show: (resource: StoredResource) => Promise<string>;
}

/** Without one of these words no document has a secret, and it need not be parsed. */
const maybeSecret = /key|passw|passphrase|pwd|secret|token|auth|cookie|credential|headers|:\/\//i;

/** Returns a function that makes a node without a data key warn, once a resource has a secret. It looks at each resource once. */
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
