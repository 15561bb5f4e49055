import type { SessionTable } from '../node/logins/session-table.ts';
import { ClusterSample } from './cluster-sample.ts';
import { sessionsOf } from '../node/logins/node-logins.ts';
import { SchemaRounds } from './clients/schema-rounds.ts';
import { FleetRecord } from './fleet/fleet-record.ts';
import { hostOf } from '../host/host-of.ts';
import type { ClusterNode } from '../node/cluster-node.ts';

/** The state that all consoles (web servers) of one node share. */
export interface ConsoleState {
  /** The sessions of logged-in browsers. */
  readonly sessions: SessionTable;
  /** The counters of all nodes, for the overview. */
  readonly sample: ClusterSample;
  /** The summary of devices, alarms and backlogs, with its history of the last day. */
  readonly fleet: FleetRecord;
  /** The schemas of services and events, for the OpenAPI and AsyncAPI documents. */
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
