import { call, defineService } from '../../cluster/rpc/contract.js';
import { type AuditEntry, AuditLog } from '../../console/access/audit-log.js';
import type { SessionUser } from '../../console/access/logins.js';
import { SessionTable } from '../../console/access/session-table.js';
import { ClusterSample } from '../../console/cluster-sample.js';
import { consoleService } from '../../console/console-node.js';
import type { ClusterNode } from '../cluster-node.js';

/** What all consoles of one node share. */
export interface ConsoleState {
  readonly sessions: SessionTable;
  readonly audit: AuditLog;
  readonly sample: ClusterSample;
}

const contract = defineService(consoleService, {
  version: '1.0.0',
  methods: {
    findSession: call<string, readonly SessionUser[]>({ idempotent: true }),
    endSession: call<string>({ idempotent: true }),
    audit: call<{ readonly search: string; readonly limit: number }, readonly AuditEntry[]>({ idempotent: true }),
  },
});

const states = new WeakMap<ClusterNode, ConsoleState>();

/** Offers the sessions and the audit log of a node to the consoles of other nodes, until the node stops. */
export function serveConsole(node: ClusterNode): ConsoleState {
  const known = states.get(node);
  if (known !== undefined) return known;
  const { clock } = node.parts;
  const state = {
    sessions: new SessionTable(clock),
    audit: new AuditLog(node, node.parts),
    sample: new ClusterSample(node, clock),
  };
  node.rpc.register(contract, {
    findSession: (token) => [state.sessions.find(token) ?? []].flat(),
    endSession: (token) => state.sessions.end(token),
    audit: ({ search, limit }) => state.audit.read(search, limit),
  });
  node.members$.subscribe((event) => {
    if (event.kind === 'left' || event.kind === 'failed') state.sample.noteGone(event.member);
  });
  states.set(node, state);
  return state;
}
