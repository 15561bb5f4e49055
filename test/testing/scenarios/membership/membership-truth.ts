import { hashBytes } from '../../../../src/base/hash.ts';
import type { Member } from '../../../../src/cluster/membership/api.ts';
import type { WatchedMembership } from './watched-membership.ts';

/** The metadata that a member announced about itself, valid from `incarnation` on. */
interface Statement {
  readonly epoch: number;
  readonly incarnation: number;
  readonly metadataHash: number;
}

interface NodeTruth {
  readonly watched: WatchedMembership;
  readonly statements: Statement[];
  readonly epochs: Set<number>;
}

/**
 * The ground truth against which `MembershipChecker` compares what the nodes of a simulation believe about each other.
 * It records all processes of all nodes, with their epochs, incarnations and announced metadata. An epoch identifies
 * one start of a node, and an incarnation is a counter within it that only the node itself raises.
 */
export class MembershipTruth {
  readonly #nodes = new Map<string, NodeTruth[]>();

  get nameCount(): number {
    return this.#nodes.size;
  }

  /** Records that a process of a node has started. */
  began(watched: WatchedMembership): void {
    const { name } = watched.self;
    const node = { watched, statements: [], epochs: new Set<number>() };
    this.#nodes.set(name, [...(this.#nodes.get(name) ?? []), node]);
    recordState(node);
  }

  /** Records the current state of all processes. Call it before checking a node's view. */
  recordAll(): void {
    for (const nodes of this.#nodes.values()) for (const node of nodes) recordState(node);
  }

  /** Returns why this view of a member is impossible, or `undefined` if it is possible. */
  findError(member: Member): string | undefined {
    const node = this.#nodes.get(member.name)?.find(({ epochs }) => epochs.has(member.epoch));
    if (node === undefined) return 'is a life that never was';
    const { self } = node.watched;
    if (self.epoch === member.epoch && member.incarnation > self.incarnation) {
      return `is ahead of itself, which stands at ${self.incarnation}`;
    }
    return undefined;
  }

  /** Returns true if the member stated this metadata at this incarnation. */
  isMetadataTrue(member: Member): boolean {
    const { metadata, name, epoch, incarnation } = member;
    if (metadata === undefined) return true;
    const hash = hashBytes(metadata);
    const announced = (this.#nodes.get(name) ?? [])
      .flatMap(({ statements }) => statements)
      .filter((statement) => statement.epoch === epoch && statement.incarnation <= incarnation);
    return announced.length === 0 || announced.at(-1)?.metadataHash === hash;
  }
}

function recordState(node: NodeTruth): void {
  const { epoch, incarnation, metadata } = node.watched.self;
  node.epochs.add(epoch);
  const metadataHash = hashBytes(metadata ?? new Uint8Array(0));
  const last = node.statements.at(-1);
  if (last?.epoch === epoch && last.metadataHash === metadataHash) return;
  node.statements.push({ epoch, incarnation, metadataHash });
}
