import { call, defineService } from '../../cluster/rpc/contract.js';
import type { ServiceRegistration } from '../../cluster/rpc/rpc-manager.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import type { KeyChoice } from '../../host/data-keys.js';
import type { FeatureHost } from '../../host/feature.js';

/** Only its tags matter, which reach every member. A node without a key, or of an older release, does not have it. */
const contract = defineService('scalebus.data-keys', {
  version: '1.0.0',
  methods: { ids: call<undefined, readonly string[]>({ idempotent: true }) },
});

/** The table of the state that has the keys `used` and `erased`. */
export const secretsTable = 'secrets';
/** A member that has gone may only be restarting or cut off. Its keys count for this time. */
export const absenceMs = 3_600_000;
const membersMax = 10_000;

/** What this node knows about the data keys of all members. */
export class KeyAgreement implements KeyChoice {
  readonly #host: FeatureHost;
  readonly #ids: readonly string[];
  readonly #seen = new BoundedMap<string, { readonly ids: readonly string[]; readonly atMs: number }>(membersMax);
  /** The key of the last value that this node has encrypted or decrypted, also before a restart. */
  #used: string | undefined;
  #isUsedStored: boolean;
  #converted: { readonly mark: string; readonly registration: ServiceRegistration } | undefined;

  constructor(host: FeatureHost, ids: readonly string[]) {
    this.#host = host;
    this.#ids = ids;
    const stored = host.storage?.state.table(secretsTable).get('used');
    this.#isUsedStored = stored !== undefined;
    this.#used = stored && bytesToText(stored);
    this.#announce('keys', ids.join(','));
  }

  /** The newest key that all have. Once a value is encrypted, a member without the key does not bring plain text back. If this node itself lacks that key, `seal` refuses. */
  keyToWrite(): string | undefined {
    const all = [...this.#keysOfMembers().values()];
    return this.#ids.find((id) => all.every((ids) => ids.includes(id))) ?? this.#used;
  }

  onUsed(key: string): void {
    if (this.#used === key) return;
    this.#used = key;
    this.#isUsedStored = false;
  }

  /** Notes over a restart that encryption has begun. Throws like a change of the state. */
  store(): void {
    if (this.#isUsedStored || this.#used === undefined) return;
    this.#host.storage?.state.table(secretsTable).put('used', textToBytes(this.#used));
    this.#isUsedStored = true;
  }

  /** The members whose data key is not that of this node. */
  findOthers(): readonly string[] {
    return [...this.#keysOfMembers()].flatMap(([name, [first]]) => (first === this.#ids[0] ? [] : name));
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

  #keysOfMembers(): ReadonlyMap<string, readonly string[]> {
    const atMs = this.#host.parts.clock.now();
    for (const [name, text] of this.#read('keys')) {
      const ids = text?.split(',') ?? [];
      this.#seen.set(name, { ids, atMs });
    }
    const recent = [...this.#seen].filter(([, seen]) => atMs - seen.atMs < absenceMs);
    return new Map(recent.map(([name, { ids }]) => [name, ids]));
  }

  #announce(id: 'keys' | 'converted', value: string): ServiceRegistration {
    return this.#host.clusterParts.rpc.register(contract, { ids: () => this.#ids }, { id, tags: { value } });
  }

  #read(id: 'keys' | 'converted'): ReadonlyMap<string, string | undefined> {
    const instances = this.#host.clusterParts.rpc.instances(contract.name).filter((one) => one.id === id);
    const values = new Map(instances.map(({ node, epoch, tags }) => [`${node} ${epoch}`, tags['value']]));
    return new Map(
      this.#host.clusterParts.membership.members().map(({ name, epoch }) => [name, values.get(`${name} ${epoch}`)]),
    );
  }
}
