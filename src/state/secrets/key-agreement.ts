import { call, defineService } from '../../cluster/rpc/contract.js';
import type { ServiceRegistration } from '../../cluster/rpc/rpc-manager.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { FaultLog } from '../../base/fault-log.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import type { KeyChoice } from '../../host/data-keys.js';
import type { FeatureHost } from '../../host/feature.js';

/** Only its tags matter, which reach every member. A node without a key, or of an older release, does not have it. */
const contract = defineService('scalebus.data-keys', {
  version: '1.0.0',
  methods: { ids: call<undefined, readonly string[]>({ idempotent: true }) },
});

/** The table of the state that has the keys `used` and `erased`. */
export const secretsTable = 'secrets';
/** A member that has gone may only be restarting or partitioned. If it has had a link, its keys count for this time. */
export const absenceMs = 3_600_000;
const membersMax = 10_000;

const plainText =
  'resources or secrets of devices are stored as plain text although this node has a data key, because some members lack it, or their key is not known: give all nodes the same dataKey, and check their links';

type Announced = 'keys' | 'converted' | 'used';

/** What is known about one member. */
interface Seen {
  readonly epoch: number;
  /** `undefined` while it has neither had a link nor named a key in gossip. */
  readonly ids: readonly string[] | undefined;
  /** Only then can it hold a stored value. */
  readonly wasLinked: boolean;
  readonly atMs: number;
}

/** The members that keep this node from using its data key. */
export interface OtherMembers {
  /** They have another key, or none. */
  readonly different: readonly string[];
  readonly unknown: readonly string[];
}

/** What this node knows about the data keys of all members. */
export class KeyAgreement implements KeyChoice {
  readonly #host: FeatureHost;
  readonly #ids: readonly string[];
  readonly #seen = new BoundedMap<string, Seen>(membersMax);
  /** The first key of each member. Encrypted gossip brings it also without a link. */
  readonly #gossiped = new BoundedMap<string, { readonly epoch: number; readonly hash: number }>(membersMax);
  readonly #faults: FaultLog;
  #announcedUse: { readonly key: string; readonly registration: ServiceRegistration } | undefined;
  /** The key of the last value that this node has encrypted or decrypted, also before a restart. */
  #used: string | undefined;
  #isUsedStored: boolean;
  /** The key of the last complete conversion. It may have found no secret, so it is not announced and binds no other member. */
  #completed: string | undefined;
  #converted: { readonly mark: string; readonly registration: ServiceRegistration } | undefined;

  constructor(host: FeatureHost, ids: readonly string[]) {
    this.#host = host;
    this.#ids = ids;
    const stored = host.storage?.state.table(secretsTable).get('used');
    this.#isUsedStored = stored !== undefined;
    this.#used = stored && bytesToText(stored);
    this.#faults = new FaultLog(host.parts.clock, host.parts.logger);
    this.#announce('keys', ids.join(','));
    this.#announceUse();
    // A reader of the network could test guesses of the key against its id.
    if (host.clusterParts.membership.keyRing === undefined) return;
    const digest = { revision: 0, hash: Number.parseInt(ids[0] ?? '', 16) };
    host.clusterParts.membership.attachDigest(contract.name, {
      own: () => digest,
      heard: ({ name, epoch }, { hash }) => this.#gossiped.set(name, { epoch, hash }),
    });
  }

  /**
   * The newest key that all have. Once a member has encrypted a value, a member without the key does not bring plain text back. If this node
   * itself lacks that key, `seal` refuses. Warns if there is no key.
   */
  keyToWrite(): string | undefined {
    const members = this.#keysOfMembers();
    const all = [...members.values()];
    const key =
      this.#ids.find((id) => all.every((ids) => ids?.includes(id))) ??
      this.#used ??
      [...this.#read('used').values()].find((id) => id !== undefined) ??
      this.#findCompletedKey(members);
    if (key === undefined) this.#faults.warn(plainText, '', { ...this.findOthers() });
    return key;
  }

  onUsed(key: string): void {
    if (this.#used === key) return;
    this.#used = key;
    this.#isUsedStored = false;
  }

  /** A conversion to this key is complete, now or before a restart. */
  onCompleted(key: string): void {
    this.#completed = key;
  }

  /** Tells the members, and notes over a restart, that encryption has begun. Throws like a change of the state. */
  store(): void {
    this.#announceUse();
    if (this.#isUsedStored || this.#used === undefined) return;
    this.#host.storage?.state.table(secretsTable).put('used', textToBytes(this.#used));
    this.#isUsedStored = true;
  }

  findOthers(): OtherMembers {
    const all = [...this.#keysOfMembers()];
    return {
      different: all.flatMap(([name, ids]) => (ids === undefined || ids[0] === this.#ids[0] ? [] : name)),
      unknown: all.flatMap(([name, ids]) => (ids === undefined ? name : [])),
    };
  }

  /** Tells the members that this node has converted its share, or with `undefined` that it has not. `mark` changes with each conversion. */
  setConverted(mark: string | undefined): void {
    if (mark === this.#converted?.mark) return;
    this.#converted?.registration.stop();
    this.#converted = mark === undefined ? mark : { mark, registration: this.#announce('converted', mark) };
  }

  /** The mark of each member; `undefined` for one that has not converted its share. */
  readConverted(): ReadonlyMap<string, string | undefined> {
    return this.#read('converted');
  }

  /** A complete conversion overrides only members that never had a link. Any other one may have to read the value. */
  #findCompletedKey(members: ReadonlyMap<string, Seen['ids']>): string | undefined {
    const key = this.#ids.find((id) => id === this.#completed);
    if (key === undefined) return undefined;
    const isMissed = [...members].some(([name, ids]) => this.#seen.get(name)?.wasLinked && !ids?.includes(key));
    return isMissed ? undefined : key;
  }

  #keysOfMembers(): ReadonlyMap<string, Seen['ids']> {
    const { membership, links } = this.#host.clusterParts;
    const atMs = this.#host.parts.clock.now();
    const announced = this.#read('keys');
    for (const { name, epoch } of membership.members()) {
      const before = this.#seen.get(name);
      const isLinked = links.findLink(name)?.peer.epoch === epoch;
      const ids =
        announced.get(name)?.split(',') ?? this.#findEarlierKeys(name, epoch) ?? (isLinked ? [] : before?.ids);
      this.#seen.set(name, { epoch, ids, wasLinked: isLinked || before?.wasLinked === true, atMs });
    }
    const counting = [...this.#seen].filter(
      ([name, seen]) => announced.has(name) || (seen.wasLinked && atMs - seen.atMs < absenceMs),
    );
    return new Map(counting.map(([name, { ids }]) => [name, ids]));
  }

  /** For a member whose announcement has not come yet, or was withdrawn because it stops. Keys change only with the epoch. */
  #findEarlierKeys(name: string, epoch: number): Seen['ids'] {
    const seen = this.#seen.get(name);
    const gossiped = this.#gossiped.get(name);
    const ids = seen?.epoch === epoch && seen.ids?.length ? seen.ids : undefined;
    if (gossiped?.epoch !== epoch) return ids;
    const first = gossiped.hash.toString(16).padStart(8, '0');
    return ids?.[0] === first ? ids : [first];
  }

  #announceUse(): void {
    const key = this.#used;
    if (key === undefined || key === this.#announcedUse?.key) return;
    this.#announcedUse?.registration.stop();
    this.#announcedUse = { key, registration: this.#announce('used', key) };
  }

  #announce(id: Announced, value: string): ServiceRegistration {
    return this.#host.clusterParts.rpc.register(contract, { ids: () => this.#ids }, { id, tags: { value } });
  }

  #read(id: Announced): ReadonlyMap<string, string | undefined> {
    const instances = this.#host.clusterParts.rpc.instances(contract.name).filter((one) => one.id === id);
    const values = new Map(instances.map(({ node, epoch, tags }) => [`${node} ${epoch}`, tags['value']]));
    return new Map(
      this.#host.clusterParts.membership.members().map(({ name, epoch }) => [name, values.get(`${name} ${epoch}`)]),
    );
  }
}
