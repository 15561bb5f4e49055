import { ClusterError, readField } from '../base/errors.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import { every } from '../base/time/every.ts';
import type { LinkPeer, Links } from '../cluster/link/api.ts';
import type { StateStore } from '../io/storage/state-store.ts';
import {
  type DirectoryIdentity,
  findIdentity,
  identityTable,
  identityToTrait,
  isCloneOf,
} from './directory-identity.ts';
import type { FeatureHost } from './feature.ts';
import { perNode } from './host-of.ts';

/** The identity as the directory stores it. */
interface StoredIdentity extends DirectoryIdentity {
  /** The name of the node that used the directory last. */
  readonly node: string;
  /** Set once the directory is known to be a clone: the name of the node that has the original. */
  readonly cloneOf?: string;
}

const identityKey = 'identity';
const hourMs = 3_600_000;

/**
 * Keeps a node from running on a *clone*, a copy of the data directory of another running node.
 *
 * A directory by itself cannot show whether it was copied or moved, so a new name, address or machine is never a reason
 * to refuse it. A clone is recognized when its node gets a link to the original. The directory then remembers that, or
 * its node would serve whenever the original is down.
 */
export class CloneGuard {
  readonly #host: FeatureHost;
  /** Undefined before `open`, and on a node without a data directory. */
  #identity: StoredIdentity | undefined;

  constructor(host: FeatureHost) {
    this.#host = host;
  }

  /**
   * Why this node may not run, if its directory is known to be a clone. A node that has recently moved under a new name
   * looks the same, and has the newer data, so the advice must not destroy either directory.
   */
  get refusal(): ClusterError | undefined {
    const original = this.#identity?.cloneOf;
    if (original === undefined) return undefined;
    return new ClusterError(
      'invalid-options',
      `the data directory of node ${this.#host.name} is a copy of that of node ${original}, and only one of them may run. ` +
        'Delete neither, because each may have data that the other lacks. ' +
        `To keep ${original}, move this directory aside, and start this node again. ` +
        `If ${original} has moved here and its old machine has started again, stop ${original} for good, move its directory aside, and start this node with the name ${original}`,
    );
  }

  /** Loads or creates the identity, before the node has links. Throws the `refusal` of a known clone. */
  open(): void {
    const { storage, options, name } = this.#host;
    if (storage === undefined || readField(options, 'data') === undefined) return;
    const stored = readIdentity(storage.state);
    this.#identity = stored;
    // A clone that takes the name of its original replaces it. Gossip refuses that name while the original runs.
    if (stored?.cloneOf !== name) this.check();
    if (stored?.node === name) return;
    if (stored === undefined) this.#store({ id: this.#createId(), usedHours: 0, renames: 0, node: name });
    else this.#store({ id: stored.id, usedHours: stored.usedHours, renames: stored.renames + 1, node: name });
  }

  /** Throws the `refusal`, if there is one. */
  check(): void {
    const { refusal } = this;
    if (refusal !== undefined) throw refusal;
  }

  /** The capabilities that announce the identity in the handshake of a link. */
  listTraits(): readonly string[] {
    return this.#identity === undefined ? [] : [identityToTrait(this.#identity)];
  }

  /** True if the directory of the peer and that of this node are copies of each other. */
  sharesDirectoryWith(peer: LinkPeer): boolean {
    return this.#identity !== undefined && findIdentity(peer.capabilities)?.id === this.#identity.id;
  }

  /**
   * Compares the identity with that of each peer, and counts the hours of use, until the returned function is called.
   * `onClone` is called at most once.
   */
  watch(links: Links, onClone: (refusal: ClusterError) => void): () => void {
    if (this.#identity === undefined) return () => undefined;
    const compare = (peer: LinkPeer): void => {
      const [own, other] = [this.#identity, findIdentity(peer.capabilities)];
      if (peer.role !== 'peer' || own === undefined || other === undefined || own.cloneOf !== undefined) return;
      if (!isCloneOf({ ...own, ...links.self }, { ...other, name: peer.name, epoch: peer.epoch })) return;
      this.#store({ ...own, cloneOf: peer.name });
      const { refusal } = this;
      if (refusal !== undefined) onClone(refusal);
    };
    for (const { peer } of links.links()) compare(peer);
    const unlisten = links.listen(({ kind, link }) => (kind === 'up' ? compare(link.peer) : undefined));
    const { clock } = this.#host.environment;
    const cancel = every(clock.background ?? clock, hourMs, () => {
      if (this.#identity !== undefined) this.#store({ ...this.#identity, usedHours: this.#identity.usedHours + 1 });
    });
    return () => {
      unlisten();
      cancel();
    };
  }

  /** The generator has a seed of only 32 bits, so the time makes the id unique. */
  #createId(): string {
    const { clock, random } = this.#host.environment;
    const parts = [Math.floor(clock.wallMs()), random.fork('directory').below(0x1_0000_0000)];
    return parts.map((part) => part.toString(36)).join('-');
  }

  #store(identity: StoredIdentity): void {
    const { storage, environment } = this.#host;
    this.#identity = identity;
    try {
      const value = textToBytes(JSON.stringify(identity));
      storage?.state.write([{ table: identityTable, key: identityKey, value }], 'reserve');
    } catch (error) {
      // A node must run on a full disk, so that it can delete data. The storage reports its own errors, and the next
      // hour repeats the write.
      environment.logger.debug('the identity of the data directory was not stored', { error });
    }
  }
}

function readIdentity(state: StateStore): StoredIdentity | undefined {
  const bytes = state.table(identityTable).get(identityKey);
  const stored: unknown = bytes && JSON.parse(bytesToText(bytes));
  return isStoredIdentity(stored) ? stored : undefined;
}

function isStoredIdentity(value: unknown): value is StoredIdentity {
  return typeof readField(value, 'id') === 'string';
}

/** The `CloneGuard` of a node. */
export const cloneGuardOf = perNode('clone guard', (host) => new CloneGuard(host));
