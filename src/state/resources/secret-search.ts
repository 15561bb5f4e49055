import type { Clock } from '../../base/clock.ts';
import { createYield } from '../../base/time/turns.ts';
import type { DataKeys } from '../../host/data-keys.ts';
import { type ResourceSet, sourceOf, type StoredResource } from './stored-resource.ts';

/** Dependencies of the search. `show` returns the YAML of a resource with its secrets hidden. */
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
      // `wouldWarn` is false if the node has a data key, or `warnOfPlainText` has already logged the warning.
      if (!keys.wouldWarn) return;
      const source = sourceOf(resource);
      if (seen.has(resource) || !maybeSecret.test(source)) continue;
      seen.add(resource);
      // If hiding the secrets changes the YAML, it has some.
      if (secretFile.test(source) || (await show(resource)) !== source) {
        keys.warnOfPlainText();
        return;
      }
      await pause();
    }
  };
}

/** Matches a secret that is included from a file. The YAML has only the file's name, so `show` does not hide it. */
const secretFile = /(?:key|password|passphrase|secret|token|credentials): +!file /i;
