import { ClusterError } from '../../src/base/errors.ts';
import { memberMetadataBytesMax, wireVersion, wireVersionMin } from '../../src/base/limits.ts';
import { Listeners, type Unlisten } from '../../src/base/listeners.ts';
import type { NodeId } from '../../src/base/ids.ts';
import type { DigestSource, LinkEvidence, Member, MemberEvent, Membership } from '../../src/cluster/membership/api.ts';

/**
 * A fake `Membership` for tests of the modules above it. It runs no gossip: the test decides with `update` which nodes
 * join, fail or leave.
 */
export class MemoryMembership implements Membership {
  readonly #listeners = new Listeners<MemberEvent>();
  readonly #members = new Map<string, Member>();
  readonly #sources = new Map<string, DigestSource>();
  /** What the links have reported about the liveness of other nodes, in order, except reports of the kind `heard`. */
  readonly evidence: LinkEvidence[] = [];
  #self: Member;

  constructor(self: NodeId, address: string) {
    this.#self = memoryMember(self, address);
    this.#members.set(self.name, this.#self);
  }

  get self(): Member {
    return this.#self;
  }

  members(): readonly Member[] {
    return [...this.#members.values()];
  }

  findMember(name: string): Member | undefined {
    return this.#members.get(name);
  }

  listen(listener: (event: MemberEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  attachDigest(name: string, source: DigestSource): Unlisten {
    if (this.#sources.has(name)) throw new ClusterError('invalid-options', `digest ${name} twice`);
    this.#sources.set(name, source);
    return () => this.#sources.delete(name);
  }

  report(evidence: LinkEvidence): void {
    if (evidence.kind !== 'heard') this.evidence.push(evidence);
  }

  updateMetadata(metadata: Uint8Array): void {
    if (metadata.length > memberMetadataBytesMax) {
      throw new ClusterError('too-large', `metadata of ${metadata.length} bytes`);
    }
    this.#self = { ...this.#self, metadata, incarnation: this.#self.incarnation + 1 };
    this.#members.set(this.#self.name, this.#self);
  }

  start(): Promise<void> {
    return Promise.resolve();
  }

  leave(): Promise<void> {
    return Promise.resolve();
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }

  /** Adds or changes a member, and notifies the listeners. `left` and `failed` remove it. */
  update(kind: MemberEvent['kind'], member: Member): void {
    if (kind === 'left' || kind === 'failed') {
      if (this.#members.get(member.name)?.epoch !== member.epoch) return;
      this.#members.delete(member.name);
    } else {
      this.#members.set(member.name, member);
    }
    const status = kind === 'joined' || kind === 'updated' ? 'alive' : kind;
    this.#listeners.tell({ kind, member: { ...member, status } });
  }

  /** Notifies the listeners without changing the members, like a late update about an earlier epoch. */
  notifyOnly(event: MemberEvent): void {
    this.#listeners.tell(event);
  }

  /**
   * Passes the digests of another node to this one, like a round of gossip. A digest summarizes a replicated table, so
   * that a node can detect that its replica is out of date.
   */
  receiveDigests(other: MemoryMembership): void {
    for (const [name, source] of other.#sources) {
      this.#sources.get(name)?.heard(other.#self, source.own());
    }
  }
}

/** Creates a `Member` whose status is `alive`. */
export function memoryMember(node: NodeId, address: string): Member {
  return {
    name: node.name,
    epoch: node.epoch,
    address,
    status: 'alive',
    incarnation: 0,
    wireMin: wireVersionMin,
    wireMax: wireVersion,
    metadata: undefined,
  };
}
