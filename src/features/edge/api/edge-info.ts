/** What a hub knows about its edges, for its operations and for the features that follow their states. */
import { topicSegment } from '../../../base/topic.ts';
import { call } from '../../../cluster/rpc/contract.ts';
import { defineWire, idempotent } from '../../../host/operations/wire.ts';

/** An edge that has connected to this hub at least once. */
export interface EdgeInfo {
  /** The name of its account. */
  readonly edge: string;
  /** `away`: it is not connected. `lost`: it has been away for longer than `awayMaxMs`. */
  readonly state: 'connected' | 'away' | 'lost';
  /** When the state began, in milliseconds since 1970. */
  readonly sinceMs: number;
  /** When the hub last received something from the edge, in milliseconds since 1970. */
  readonly lastSeenMs: number;
  /** The node of the hub that has the connection, or had it last. */
  readonly node: string;
  /** The edge's option `edge.awayMax`. */
  readonly awayMaxMs: number;
  /** The edge's version of scalebus. Missing until the edge has sent its status, like `backlog`. */
  readonly release?: string;
  /** Number of records that waited for the hub at the last contact. */
  readonly backlog?: number;
  /** Number of devices that the edge had made known at the last contact. */
  readonly devices: number;
}

/** The event on `edgeStateTopic`. `removed` means that the account of an absent edge was deleted. */
export interface EdgeStateEvent extends Pick<EdgeInfo, 'edge' | 'sinceMs' | 'lastSeenMs'> {
  readonly state: EdgeInfo['state'] | 'removed';
}

/** The topic on which a hub publishes each change of an edge's state. */
export function edgeStateTopic(edge: string): string {
  return `/edge-state/${topicSegment(edge)}`;
}

/** Returns the event that has announced the present state of an edge. */
export function toStateEvent({ edge, state, sinceMs, lastSeenMs }: EdgeStateEvent): EdgeStateEvent {
  return { edge, state, sinceMs, lastSeenMs };
}

/** The service of every node that has accounts. Any instance responds for the whole cluster. */
export const edgesService = {
  name: 'scalebus.edges',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'no edge has connected to this cluster' },
} as const;

/** Lists the edges by name. */
export const listEdgesWire = defineWire(edgesService, 'list', call<object, readonly EdgeInfo[]>(idempotent));

/** Lists the names of the edges that are delivering the backlog of an outage, or were cut off recently while they did. */
export const catchingUpWire = defineWire(edgesService, 'catchingUp', call<void, readonly string[]>(idempotent));

/** Lists the states that one node has stored, including those of removed edges. */
export const edgeStatesWire = defineWire(edgesService, 'records', call<void, readonly EdgeStateEvent[]>(idempotent));
