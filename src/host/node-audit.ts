import { AuditLog } from './audit-log.js';
import { perNode } from './host-of.js';

/** Returns the audit log of a node, which its consoles and guests share. */
export const auditOf = perNode('audit log', (host) => new AuditLog(host));
