import { isCostlyHash, isPasswordHash } from '../../cluster/access/passwords.ts';
import { simplify } from '../../config/similar-names.ts';
import { withYaml } from '../../config/yaml.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { readLoginName, toClusterName } from '../../base/tenant-names.ts';
import { finishWithPauses } from '../../base/time/slices.ts';
import { openInSlices } from './api/open-document.ts';
import type { Digest } from './read-sources.ts';
import { kindOf, type ResourceSet, sourceOf, type StoredResource } from './stored-resource.ts';

/**
 * Returns the *mark* of an account: a fingerprint of its password hash, or `undefined` if the account is not a resource
 * (a YAML document stored in the cluster). An API token stores the mark of its creator, so that a new password
 * invalidates the token.
 *
 * The mark does not reveal the salt, so it is useless for guessing passwords. Login keys and passwords from variables
 * have no salt, so they are not part of the mark.
 */
export type FindPasswordMark = (account: string) => Promise<string | undefined>;

/** Returns the id of the `account` resource for a login name. */
export function accountToId(login: string): string {
  const { tenant, account } = readLoginName(login);
  return `account/${toClusterName(tenant, account)}`;
}

/**
 * Reads and caches the password hashes in the YAML of stored `account` resources, for `ResourceEditor`. `pause` yields
 * to the event loop while a document is parsed.
 */
export class AccountHashes {
  readonly #clock: Clock;
  readonly #pause: () => Promise<void>;
  readonly #hashes = new WeakMap<StoredResource, Promise<string>>();

  constructor(clock: Clock, pause: () => Promise<void>) {
    this.#clock = clock;
    this.#pause = pause;
  }

  /**
   * Rejects with `invalid-options` if a new hash is so costly to verify that it would delay other logins. It is called
   * for the documents of tenants. A hash that is already stored, in `storedResources`, is accepted.
   */
  async rejectCostlyHashes(changed: readonly StoredResource[], storedResources: ResourceSet): Promise<void> {
    for (const resource of changed.filter(({ id }) => kindOf(id) === 'account')) {
      const [hash, old] = [await this.#read(resource), storedResources.get(resource.id)];
      if (!isCostlyHash(hash) || (old !== undefined && hash === (await this.#read(old)))) continue;
      const message = `the hash in ${resource.id} takes longer to check than a tenant's may: give the password itself`;
      throw new ClusterError('invalid-options', message);
    }
  }

  toMarks(resources: ResourceSet, digest: Digest): FindPasswordMark {
    return async (account) => {
      const resource = resources.get(accountToId(account));
      return resource && digest(await this.#read(resource)).slice(0, 12);
    };
  }

  /** Resolves with the account's password hash, or an empty string if it has none. */
  #read(resource: StoredResource): Promise<string> {
    const read = async (): Promise<string> => {
      await this.#pause();
      const { fields } = await finishWithPauses(openInSlices(resource), this.#pause);
      const [, value] = Object.entries(fields).find(([name]) => simplify(name) === 'password') ?? [];
      return typeof value === 'string' && isPasswordHash(value) ? value : '';
    };
    const hash = this.#hashes.get(resource) ?? withYaml(this.#clock, sourceOf(resource), read);
    this.#hashes.set(resource, hash);
    return hash;
  }
}
