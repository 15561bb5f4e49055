import { AuditLog } from './audit-log.ts';
import { perNode } from './host-of.ts';

/**
 * Returns the audit log of a node. Its consoles and its guests (programs that connect without joining, such as the
 * command line) share it.
 */
export const auditOf = perNode('audit log', (host) => new AuditLog(host));
