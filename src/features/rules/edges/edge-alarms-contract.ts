/**
 * The service and the limits for the alarms of an edge, a cluster at a remote site with rules of its own. The edge sends its active
 * alarms to its hub, and the hub's node that has the connection serves them to the other nodes.
 */
import { call, defineService } from '../../../cluster/rpc/contract.ts';
import type { Announced, EdgeRequest } from '../../edge/api/alarm-channel.ts';
import type { Alarm } from '../api/rule-state.ts';

/** The active alarms of one edge, as its hub lists them. */
export interface EdgeAlarmList {
  readonly edge: string;
  /** When the channel was opened. Of the lists that several nodes have of one edge, the newest counts. */
  readonly openedMs: number;
  readonly alarms: readonly Alarm[];
  readonly partial: boolean;
  /** How far the edge's clock is behind the hub's. It is `undefined` until the edge's first list has arrived. */
  readonly clockLagMs: number | undefined;
}

export interface EdgeAlarmQuery {
  readonly rule?: string | undefined;
  readonly edge?: string | undefined;
}

/** A hub lists this many alarms of each edge. With more, its list is partial. */
export const edgeAlarmsMax = 1000;
/** An edge sends an alarm of more than this heap size without its value. */
export const edgeAlarmBytesMax = 16 * 1024;
/** How long a hub waits for the response of an edge. */
export const edgeTimeoutMs = 5000;

/** The service of each node of a hub to which an edge has connected. */
export const edgeAlarmsContract = defineService('scalebus.edge-alarms', {
  version: '1.0.0',
  methods: {
    list: call<EdgeAlarmQuery, readonly EdgeAlarmList[]>({ idempotent: true }),
    /** Drops what the node has of an edge from before this channel, which another node serves. */
    supersede: call<Pick<EdgeAlarmList, 'edge' | 'openedMs'>>({ idempotent: true }),
    /** Passes a request on to an edge. Returns `null` if that edge is not connected to this node. */
    relay: call<{ readonly edge: string; readonly request: EdgeRequest }, Alarm | Announced | null>(),
  },
});

/** Returns the id that an alarm has at its edge. The hub puts the edge's name and a colon before it. */
export function toIdAtEdge({ id, edge = '' }: Alarm): string {
  return id.slice(edge.length + 1);
}
