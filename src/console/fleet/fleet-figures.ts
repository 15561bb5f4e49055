/**
 * The figures of the fleet are the cluster-wide totals that the console shows about devices and their data, such as
 * connected devices and undelivered messages. This file adds them up from the values of the single nodes, and selects
 * those that a user may see.
 */
import type { AdminArea } from '../../cluster/access/api.ts';
import type { PermissionHolder } from '../../host/operations/operation-request.ts';
import type { NodeFigures } from '../../node/summary/node-figures.ts';

/** Sums over all nodes at one time. A figure is absent if it is not known, or if the caller may not see it. */
export interface FleetFigures {
  readonly atMs: number;
  /** Devices that are connected to a node. Those at an edge (a remote site that sends to this cluster) do not count. */
  readonly devices?: number;
  /** Open connections of devices and MQTT clients. */
  readonly connections?: number;
  /** Device reports and events per second, averaged since the previous sample. */
  readonly reports?: number;
  /** Active alarms. */
  readonly alarms?: number;
  /** Messages that bridges have not delivered. */
  readonly bridges?: number;
  /** Events that consumers have not acknowledged. */
  readonly consumers?: number;
  /** At an edge: records that the hub, the cluster to which the edge sends, has not stored yet. */
  readonly edges?: number;
}

/** The name of a figure. */
export type Figure = Exclude<keyof FleetFigures, 'atMs'>;

/** The responses of one query to all nodes. `undefined` stands for a node that did not respond. */
export interface Round {
  readonly atMs: number;
  /** Time of the query on the monotonic clock of the querying node. */
  readonly nowMs: number;
  readonly nodes: ReadonlyMap<string, NodeFigures | undefined>;
}

/** The area of the console whose `view` permission a user needs for each figure. */
const areas: readonly (readonly [Figure, AdminArea])[] = [
  ['devices', 'devices'],
  ['connections', 'clients'],
  ['reports', 'devices'],
  ['alarms', 'alarms'],
  ['bridges', 'bridges'],
  ['consumers', 'streams'],
  ['edges', 'streams'],
];

/** All figures. */
export const figureNames: readonly Figure[] = areas.map(([figure]) => figure);

/**
 * Sums the figures of all nodes. `before` is an earlier round, from which the rate `reports` is calculated. A sum is
 * omitted if any node's value is missing, because it would look like a loss of devices.
 */
export function roundToFigures(round: Round, before: Round | undefined): FleetFigures {
  const valueOfNode = (figure: Figure, node: string, nodeFigures: NodeFigures): number | undefined =>
    figure === 'reports'
      ? before && findRate(nodeFigures, before.nodes.get(node), round.nowMs - before.nowMs)
      : nodeFigures[figure];
  const sums = figureNames.flatMap((figure) => {
    let sum = 0;
    for (const [node, nodeFigures] of round.nodes) {
      sum += (nodeFigures && valueOfNode(figure, node, nodeFigures)) ?? Number.NaN;
    }
    return Number.isNaN(sum) ? [] : [[figure, Math.round(100 * sum) / 100] as const];
  });
  return { atMs: round.atMs, ...Object.fromEntries(sums) };
}

/**
 * Returns a node's reports per second. `reports` counts since the node's start, and `upMs` is its uptime. Returns
 * `undefined` without a baseline, or if the node has restarted.
 */
function findRate(current: NodeFigures, before: NodeFigures | undefined, elapsedMs: number): number | undefined {
  // The node has started since the previous round, so all its reports fall into this interval.
  if (current.upMs < elapsedMs) return (1000 * current.reports) / elapsedMs;
  if (before === undefined || current.upMs <= before.upMs || current.reports < before.reports) return undefined;
  return (1000 * (current.reports - before.reports)) / (current.upMs - before.upMs);
}

/**
 * Returns the figures that a caller may see. A caller that is restricted to some devices gets no sum over all devices.
 */
export function figuresOf(caller: PermissionHolder): readonly Figure[] {
  const seesWholeArea = (area: AdminArea): boolean =>
    caller.deviceScope === undefined || area === 'bridges' || area === 'streams';
  return areas.filter(([, area]) => caller.allows('view', area) && seesWholeArea(area)).map(([figure]) => figure);
}

/** Returns only `atMs` and the figures in `names`. */
export function pickFigures(figures: FleetFigures, names: readonly Figure[]): FleetFigures {
  const entries = names.filter((name) => name in figures).map((name) => [name, figures[name]] as const);
  return { atMs: figures.atMs, ...Object.fromEntries(entries) };
}
