import type { ZoneOf } from '../../host/zones.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { SharedTable } from '../../cluster/table/api.js';
import type { NodeHealth } from '../../host/node-health.js';
import type { ReplicationFactor } from '../../host/replication-factor.js';
import type { Registry } from '../registry/api.js';
import type { StateStore } from '../../io/storage/state-store.js';
import type { RoleView } from './role-view.js';
import type { PlacementRole } from './api.js';
import type { DegradedNodes } from './api/degraded-nodes.js';
import type { PlacementMachine } from './machine/placement-machine.js';
import type { PlacementEvent } from './machine/role-context.js';
import type { MemberDataDirectories } from './role-outsiders.js';

export interface HostedRoleDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly concerns: Pick<NodeHealth, 'raise'>;
  readonly degraded: DegradedNodes;
  readonly table: SharedTable;
  readonly machine: PlacementMachine;
  readonly view: RoleView;
  readonly state: StateStore | undefined;
  readonly dataDirectories: MemberDataDirectories;
  readonly registry: () => Registry;
  readonly copies: ReplicationFactor | undefined;
  /** The host on which a node runs. Replicas are placed on different hosts. */
  readonly hostOf: (node: string) => string;
  readonly zoneOf: ZoneOf;
  readonly count: (event: PlacementEvent) => void;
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
