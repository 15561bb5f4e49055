import type { ZoneOf } from '../../host/zones.ts';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { Registry } from '../registry/api.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import type { RoleView } from './role-view.ts';
import type { PlacementRole } from './api.ts';
import type { ClusterSetup } from './cluster-setup.ts';
import type { DegradedNodes } from './api/degraded-nodes.ts';
import type { PlacementMachine } from './machine/placement-machine.ts';
import type { PlacementEvent } from './machine/role-context.ts';
import type { MemberDataDirectories } from './role-outsiders.ts';

/**
 * What `NodePlacement` gives to a `HostedRole`, the driver of one role on this node. A role is one kind of keys, such
 * as the objects of one type. Its keys are grouped into slots, each of which has one owner node.
 */
export interface HostedRoleDeps {
  /** The name of this node. */
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Raises the warnings that `scalebus status` shows. */
  readonly concerns: Pick<NodeHealth, 'raise'>;
  readonly degraded: DegradedNodes;
  readonly table: SharedTable;
  readonly machine: PlacementMachine;
  /** The other nodes of the role and the slots that they own, as published in `table`. */
  readonly view: RoleView;
  /** The state store; `undefined` on a node without a data directory. */
  readonly state: StateStore | undefined;
  readonly dataDirectories: MemberDataDirectories;
  readonly registry: () => Registry;
  readonly setup: ClusterSetup;
  /** The number of replicas of this node, if it has a data directory and more than one. */
  readonly copies: ReplicationFactor | undefined;
  /** The host on which a node runs. Replicas are placed on different hosts. */
  readonly hostOf: (node: string) => string;
  readonly zoneOf: ZoneOf;
  readonly count: (event: PlacementEvent) => void;
  /** True if this node is stopping, and has not just lost a node that may only be out of reach. */
  readonly isPlannedStop: () => boolean;
  /** Called when this node has become the owner of a slot. */
  readonly slotAcquired: () => void;
  /** Called when this node has left the role. */
  readonly ended: () => void;
  /**
   * Runs `run`, which deletes the role's records. A later role of this name cannot start meanwhile, and does not regard
   * those records as missing.
   */
  readonly erase: (run: () => Promise<void>) => Promise<void>;
}

/** A role as a module defines it or, with `isCopyOnly`, a role of which this node only holds replicas. */
export interface RoleDefinition extends PlacementRole {
  readonly isCopyOnly?: true;
}
