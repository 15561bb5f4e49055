import { NodePlacement, type NodePlacementDeps } from './node-placement.js';
import type { Clock } from '../../core/clock.js';
import type { Logger } from '../../core/logger.js';
import type { Links } from '../../cluster/link/api.js';
import type { Membership } from '../../cluster/membership/api.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { Placement } from './api.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { CounterMetrics, type CounterReading } from '../../io/metrics/counter-metrics.js';

/** What placement takes from its node. */
export interface PlacementDeps extends Pick<
  NodePlacementDeps,
  'exposeStacks' | 'state' | 'startup' | 'transferBytesPerSecond' | 'registry'
> {
  readonly parts: {
    readonly links: Links;
    readonly membership: Membership;
    readonly placementTable: SharedTable;
  };
  readonly environment: { readonly clock: Clock; readonly logger: Logger; readonly metrics: Metrics };
}

/** The placement of a running node. */
export interface RunningPlacement {
  readonly placement: Placement;
  /** Hands over what this node owns. */
  stop(): Promise<void>;
  /** Ends calls too. It comes last, because services of a stopping node may still call the owners of keys. */
  close(): void;
}

/** See `startPlacement`. */
export type StartPlacement = (deps: PlacementDeps) => RunningPlacement;

/** Lets a node own keys and call their owners. */
export function startPlacement({ parts, environment, ...others }: PlacementDeps): RunningPlacement {
  const { links, membership, placementTable: table } = parts;
  const { clock, logger } = environment;
  const placement = new NodePlacement({ links, membership, table, clock, logger, ...others });
  const metrics = new CounterMetrics(environment, () => readMetrics(placement));
  const close = (): void => {
    placement.close();
    metrics.stop();
  };
  return { placement, close, stop: () => placement.stop() };
}

function readMetrics(placement: NodePlacement): readonly CounterReading[] {
  const readings: CounterReading[] = [
    {
      name: 'scalebus_placement_events_total',
      help: 'What happened to the slots of this node, by event',
      labels: {},
      events: placement.counts,
    },
  ];
  for (const { role, owned, incomplete, moving, partial } of placement.countSlots()) {
    const labels = { role };
    readings.push({ name: 'scalebus_placement_owned', help: 'Slots that this node owns', labels, value: owned });
    const help = 'Owned slots without a complete copy: the failure of this node would lose their last changes';
    readings.push({ name: 'scalebus_placement_incomplete', help, labels, value: incomplete });
    readings.push({
      name: 'scalebus_placement_moving',
      help: 'Owned slots that belong on another node',
      labels,
      value: moving,
    });
    readings.push({
      name: 'scalebus_placement_partial',
      help: 'Owned slots that may lack records',
      labels,
      value: partial,
    });
  }
  return readings;
}
