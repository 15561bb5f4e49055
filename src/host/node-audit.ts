import { AuditLog } from './audit-log.js';
import type { ClusterNode } from '../node/cluster-node.js';

/** The node holds the log, because a process may have loaded this file twice. */
const logKey: unique symbol = Symbol.for('scalebus.audit');

/** The one audit log of a node, for its consoles and its guests. */
export function auditOf(node: ClusterNode): AuditLog {
  const holder: ClusterNode & { [logKey]?: AuditLog } = node;
  holder[logKey] ??= new AuditLog(node, node.parts);
  return holder[logKey];
}
