import { NodePlacement, type NodePlacementDeps } from './node-placement.js';
import type { Placement } from './api.js';
import { CounterMetrics, type CounterReading } from '../../io/metrics/counter-metrics.js';
import { concernsOf } from '../../host/concerns.js';
import { copiesOf } from '../../host/copies.js';
import type { FeatureHost } from '../../host/feature.js';
import { findStoringMembers } from '../../host/member-traits.js';
import { registry } from '../registry/feature.js';
import { nodeTakersOf } from '../takers/api/keeper-of.js';
import { hasStoredRole } from './api/stored-roles.js';
import { TakerCopies } from './taker-copies.js';
import { folderContract, type SlotEnd } from './folder-contract.js';
import { readSlotEnds } from './stored/read-slot-ends.js';

/** The options of the node that placement reads. */
export type PlacementHostOptions = Pick<NodePlacementDeps, 'exposeStacks' | 'transferBytesPerSecond'>;

/** The placement of a running node. */
export interface RunningPlacement {
  readonly placement: Placement;
  /** How far the data folder is in each slot of a strict role. */
  readEnds(role: string): readonly SlotEnd[];
  /** Hands over what this node owns. */
  stop(): Promise<void>;
  /** Ends calls too. It comes last, because services of a stopping node may still call the owners of keys. */
  close(): void;
}

const folderAnswerMs = 2000;

/** Lets a node own keys and call their owners. */
export function start(host: FeatureHost<PlacementHostOptions>): RunningPlacement {
  const { environment, startup } = host;
  const { links, membership, rpc, placementTable: table } = host.clusterParts;
  const state = host.storage?.state;
  const client = rpc.client(folderContract);
  const { clock, logger } = environment;
  const { exposeStacks, transferBytesPerSecond } = host.options;
  const shared = { links, membership, table, clock, logger, startup, exposeStacks, transferBytesPerSecond };
  const placement = new NodePlacement({
    ...shared,
    concerns: concernsOf(host),
    copies: copiesOf(host),
    state,
    folders: {
      members: () => findStoringMembers({ membership, links }),
      ends: (node, role) => client.ends({ role }, { node, timeoutMs: folderAnswerMs }),
    },
    registry: () => host.api(registry),
  });
  const isStored = (role: string): boolean => state !== undefined && hasStoredRole(state, role);
  const takerCopies =
    copiesOf(host) === undefined
      ? undefined
      : new TakerCopies({ self: host.name, clock, logger, takers: nodeTakersOf(host), placement, isStored });
  const stop = (): Promise<void> => {
    takerCopies?.stop();
    return placement.stop();
  };
  const metrics = new CounterMetrics(environment, () => readMetrics(placement));
  const close = (): void => {
    takerCopies?.stop();
    placement.close();
    metrics.stop();
  };
  const readEnds = (role: string): readonly SlotEnd[] => (state === undefined ? [] : readSlotEnds(state, role));
  return { placement, readEnds, close, stop };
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
