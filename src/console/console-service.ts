import type { SessionTable } from '../node/logins/session-table.js';
import { ClusterSample } from './cluster-sample.js';
import { sessionsOf } from '../node/logins/node-logins.js';
import { SchemaRounds } from './clients/schema-rounds.js';
import { FleetRecord } from './fleet/fleet-record.js';
import { hostOf } from '../host/host-of.js';
import type { ClusterNode } from '../node/cluster-node.js';

/** The state that all consoles of one node share. */
export interface ConsoleState {
  readonly sessions: SessionTable;
  readonly sample: ClusterSample;
  readonly fleet: FleetRecord;
  readonly schemas: SchemaRounds;
}

/**
 * Returns the shared state, and creates it on first use. From then on, the node offers its sessions to the consoles of
 * other nodes until it stops.
 */
export function serveConsole(node: ClusterNode): ConsoleState {
  return hostOf(node).keep('console', () => createState(node));
}

function createState(node: ClusterNode): ConsoleState {
  const { clock } = node.parts;
  const state = {
    sessions: sessionsOf(node),
    sample: new ClusterSample(node, clock),
    fleet: new FleetRecord(node),
    schemas: new SchemaRounds(node, clock),
  };
  node.members$.subscribe((event) => {
    if (event.kind === 'left' || event.kind === 'failed') state.sample.noteGone(event.member);
  });
  return state;
}
