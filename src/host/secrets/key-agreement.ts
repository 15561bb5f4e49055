import { call, defineService } from '../../cluster/rpc/contract.ts';
import type { ServiceRegistration } from '../../cluster/rpc/rpc-manager.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { type KeyChoice, toMissingKeyError } from '../data-keys.ts';
import type { FeatureHost } from '../feature.ts';
import { dataKeyTrait } from '../member-traits.ts';

/**
 * A service that is registered only for its tags, which are replicated to every member. Nodes without a key do
 * not register it.
 */
const contract = defineService('scalebus.data-keys', {
  version: '1.0.0',
  methods: { ids: call<undefined, readonly string[]>({ idempotent: true }) },
});

/**
 * Table of the node's state store. Its entry `used` holds the id of the key that was last used, and `erased` the id of
 * the key to which a conversion was last completed. `initial-key.ts` and `SecretConverter` store further entries.
 */
export const secretsTable = 'secrets';
/**
 * How long the keys of a departed member still count, if it ever had a link. The member may only be restarting or
 * partitioned.
 */
export const departedGraceMs = 3_600_000;
const membersMax = 10_000;

type AnnouncementId = 'keys' | 'converted' | 'used';

/** What this node knows about the data keys of one member. */
interface MemberKeys {
  /** Identifies one start of the member. */
  readonly epoch: number;
  /** The member's key ids; empty if it has none. `undefined` until it has had a link or has gossiped a key. */
  readonly ids: readonly string[] | undefined;
  /** True if the member has ever had a link to this node. Only then can it hold a stored value. */
  readonly wasLinked: boolean;
  /** When it was last seen as a member, on the monotonic clock. */
  readonly atMs: number;
}

/** The members that prevent this node from using its data key. */
export interface BlockingMembers {
  /** Members whose current key differs from this node's, or that have none. */
  readonly different: readonly string[];
  /** Members whose keys are not known yet. */
  readonly unknown: readonly string[];
}

/**
 * Chooses the key with which this node encrypts new secrets, so that every member can decrypt them. A *data key*
 * encrypts the stored secrets of resources and devices. Each node gets its keys from its own options, so members can
 * differ while a key is introduced or rotated. Only the ids of keys are exchanged, and a "key" below is always such an
 * id.
 *
 * A *conversion* re-encrypts the existing secrets with the current key. Each node converts its *share*, the secrets for
 * which it is responsible.
 *
 * A node makes three announcements, each as the tag of one instance of the service `contract`:
 * - `keys`: the ids of its keys, the current one first.
 * - `used`: the key with which it has last encrypted or decrypted a value.
 * - `converted`: a marker, once it has converted its share. `SecretConverter` waits for the markers of all members
 *   before it erases old values.
 */
export class KeyAgreement implements KeyChoice {
  readonly #host: FeatureHost;
  /** The ids of this node's keys, the current one first. */
  readonly #ids: readonly string[];
  readonly #members = new BoundedMap<string, MemberKeys>(membersMax);
  /** The id of each member's current key, as a number. Encrypted gossip delivers it even without a link. */
  readonly #gossiped = new BoundedMap<string, { readonly epoch: number; readonly hash: number }>(membersMax);
  #announcedUse: { readonly key: string; readonly registration: ServiceRegistration } | undefined;
  /** The key of the last value that this node has encrypted or decrypted. It is persisted across restarts. */
  #usedKey: string | undefined;
  /** True if `#usedKey` has been written to disk. */
  #isUsedStored: boolean;
  /**
   * The key of the last completed conversion. Unlike `#usedKey`, it is not announced: the conversion may have found no
   * secrets, and other members would then be made to use a key with which nothing is encrypted.
   */
  #completedKey: string | undefined;
  #converted: { readonly marker: string; readonly registration: ServiceRegistration } | undefined;

  constructor(host: FeatureHost, ids: readonly string[]) {
    this.#host = host;
    this.#ids = ids;
    const stored = host.storage?.state.table(secretsTable).get('used');
    this.#isUsedStored = stored !== undefined;
    this.#usedKey = stored && bytesToText(stored);
    this.#announce('keys', ids.join(','));
    this.#announceUse();
    // A stopping member withdraws its announcement, and then looks like one without a key. So its keys are recorded as
    // soon as they arrive.
    host.clusterParts.rpc.listen(({ kind, instance }) => {
      if (kind === 'added' && instance.service.name === contract.name && instance.id === 'keys') this.#keysOfMembers();
    });
    // Gossip the key id only if gossip is encrypted. Otherwise an eavesdropper could test guesses of the key against
    // its id.
    if (host.clusterParts.membership.keyRing === undefined) return;
    // Gossip can carry a small digest for each member. Here its `hash` is the id of the current key, as a number.
    const digest = { revision: 0, hash: Number.parseInt(ids[0] ?? '', 16) };
    host.clusterParts.membership.attachDigest(contract.name, {
      own: () => digest,
      heard: ({ name, epoch }, { hash }) => this.#gossiped.set(name, { epoch, hash }),
    });
  }

  /**
   * Returns the key for new values, which is the first of these that exists:
   * 1. The newest key that all members have.
   * 2. The key that this node, or else another member, has already used. Once secrets are encrypted, a new member
   *    without a key must not make the cluster store plain text again. If this node does not have that key, encrypting
   *    with it fails.
   * 3. The key of this node's last completed conversion.
   *
   * Otherwise it returns `undefined`, and a value without a new secret stays plain.
   */
  keyToWrite(): string | undefined {
    const members = this.#keysOfMembers();
    const keysOfAll = [...members.values()];
    return (
      this.#ids.find((id) => keysOfAll.every((ids) => ids?.includes(id))) ??
      this.#usedKey ??
      [...this.#readAnnouncements('used').values()].find((id) => id !== undefined) ??
      this.#findCompletedKey(members)
    );
  }

  /**
   * Only a current member that is known to lack the key causes a refusal. If one that has left counted, restarting a
   * program with the key, under a new name, would not help for an hour.
   */
  requireKey(what: string): string {
    const members = this.#keysOfMembers();
    const current = this.#host.clusterParts.membership.members().map(({ name }) => name);
    const listMissing = (id = ''): string[] => current.filter((name) => members.get(name)?.includes(id) === false);
    const key = this.keyToWrite() ?? this.#ids.find((id) => listMissing(id).length === 0);
    if (key === undefined) throw toMissingKeyError(what, listMissing(this.#ids[0]));
    return key;
  }

  onUsed(key: string): void {
    if (this.#usedKey === key) return;
    this.#usedKey = key;
    this.#isUsedStored = false;
  }

  /** Records that a conversion to this key has completed, now or before a restart. */
  onCompleted(key: string): void {
    this.#completedKey = key;
  }

  /** Announces the key in use to the members, and persists it. Throws if the write to the state store fails. */
  announceAndStoreUsedKey(): void {
    this.#announceUse();
    if (this.#isUsedStored || this.#usedKey === undefined) return;
    this.#host.storage?.state.table(secretsTable).put('used', textToBytes(this.#usedKey));
    this.#isUsedStored = true;
  }

  /** True if a member has ever had a link to this node, so that its certificate was accepted. */
  wasLinked(name: string): boolean {
    return this.#members.get(name)?.wasLinked === true;
  }

  findBlockingMembers(): BlockingMembers {
    const all = [...this.#keysOfMembers()];
    return {
      different: all.flatMap(([name, ids]) => (ids === undefined || ids[0] === this.#ids[0] ? [] : name)),
      unknown: all.flatMap(([name, ids]) => (ids === undefined ? name : [])),
    };
  }

  /**
   * Announces that this node has converted its share of the secrets, or withdraws that if `marker` is `undefined`. The
   * marker changes with each conversion, and is empty if nothing had to be rewritten.
   */
  setConverted(marker: string | undefined): void {
    if (marker === this.#converted?.marker) return;
    this.#converted?.registration.stop();
    this.#converted =
      marker === undefined ? marker : { marker: marker, registration: this.#announce('converted', marker) };
  }

  /** Returns the conversion marker of each member, which is `undefined` if it has not converted its share. */
  readConverted(): ReadonlyMap<string, string | undefined> {
    return this.#readAnnouncements('converted');
  }

  /**
   * Returns the key of the last completed conversion, unless a member that has had a link to this node does not have
   * that key. Such a member may store a replica of the new secret, and could not decrypt it.
   */
  #findCompletedKey(members: ReadonlyMap<string, MemberKeys['ids']>): string | undefined {
    const key = this.#ids.find((id) => id === this.#completedKey);
    if (key === undefined) return undefined;
    const isMissingOnMember = [...members].some(
      ([name, ids]) => this.#members.get(name)?.wasLinked && !ids?.includes(key),
    );
    return isMissingOnMember ? undefined : key;
  }

  /**
   * Updates `#members`, and returns the key ids of each current or recently departed member. A linked member that has
   * announced nothing has no keys, unless its hello says that the announcement is still to come.
   */
  #keysOfMembers(): ReadonlyMap<string, MemberKeys['ids']> {
    const { membership, links } = this.#host.clusterParts;
    const nowMs = this.#host.parts.clock.now();
    const announced = this.#readAnnouncements('keys');
    for (const { name, epoch } of membership.members()) {
      const previous = this.#members.get(name);
      const peer = links.findLink(name)?.peer;
      const isLinked = peer?.epoch === epoch;
      const hasNone = isLinked && !peer.capabilities.has(dataKeyTrait);
      const unannounced = isLinked ? undefined : previous?.ids;
      const ids =
        announced.get(name)?.split(',') ?? this.#findLastKnownKeys(name, epoch) ?? (hasNone ? [] : unannounced);
      this.#members.set(name, { epoch, ids, wasLinked: isLinked || previous?.wasLinked === true, atMs: nowMs });
    }
    // `announced` has an entry for every current member, even one that has announced nothing.
    const relevant = [...this.#members].filter(
      ([name, member]) => announced.has(name) || (member.wasLinked && nowMs - member.atMs < departedGraceMs),
    );
    return new Map(relevant.map(([name, { ids }]) => [name, ids]));
  }

  /**
   * Returns the last known or gossiped key ids of a member whose announcement has not arrived yet, or was withdrawn
   * because it is stopping. A member's keys change only with its epoch.
   */
  #findLastKnownKeys(name: string, epoch: number): MemberKeys['ids'] {
    const member = this.#members.get(name);
    const gossiped = this.#gossiped.get(name);
    const ids = member?.epoch === epoch && member.ids?.length ? member.ids : undefined;
    if (gossiped?.epoch !== epoch) return ids;
    const currentKeyId = gossiped.hash.toString(16).padStart(8, '0');
    return ids?.[0] === currentKeyId ? ids : [currentKeyId];
  }

  #announceUse(): void {
    const key = this.#usedKey;
    if (key === undefined || key === this.#announcedUse?.key) return;
    this.#announcedUse?.registration.stop();
    this.#announcedUse = { key, registration: this.#announce('used', key) };
  }

  #announce(id: AnnouncementId, value: string): ServiceRegistration {
    return this.#host.clusterParts.rpc.register(contract, { ids: () => this.#ids }, { id, tags: { value } });
  }

  /** Returns, for every current member, the value that it has announced under this id, if any. */
  #readAnnouncements(id: AnnouncementId): ReadonlyMap<string, string | undefined> {
    const instances = this.#host.clusterParts.rpc.instances(contract.name).filter((one) => one.id === id);
    const values = new Map(instances.map(({ node, epoch, tags }) => [`${node} ${epoch}`, tags['value']]));
    return new Map(
      this.#host.clusterParts.membership.members().map(({ name, epoch }) => [name, values.get(`${name} ${epoch}`)]),
    );
  }
}
