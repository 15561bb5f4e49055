/**
 * One run of a node, from start to stop: its stable name and the epoch of this run. Tables use both as the key, so that
 * a late update about an earlier run never changes a later one.
 */
export interface NodeId {
  readonly name: string;
  /** A safe integer that grows with each start of a node of this name. */
  readonly epoch: number;
}

/** A `NodeId` as one map key. */
export function nodeKey(node: NodeId): string {
  return `${node.name}@${node.epoch}`;
}

/** Says whether two ids are the same run of the same node. */
export function isSameNode(left: NodeId, right: NodeId): boolean {
  return left.epoch === right.epoch && left.name === right.name;
}

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

/** True for a valid node name: 1 to 63 letters, digits, `.`, `_` or `-`, beginning with a letter or digit. */
export function isNodeName(name: string): boolean {
  return namePattern.test(name);
}
