import type { ZoneOf } from '../../host/zones.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { SharedTable } from '../../cluster/table/api.js';
import type { Concerns } from '../../host/concerns.js';
import type { Copies } from '../../host/copies.js';
import type { Registry } from '../registry/api.js';
import type { StateStore } from '../../io/storage/state-store.js';
import type { RoleView } from './role-view.js';
import type { PlacementRole } from './api.js';
import type { DegradedNodes } from './api/degraded-nodes.js';
import type { PlacementMachine } from './machine/placement-machine.js';
import type { PlacementEvent } from './machine/role-context.js';
import type { MemberFolders } from './role-outsiders.js';

/** What a role needs of its node. */
export interface HostedRoleDeps {
  readonly self: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly concerns: Pick<Concerns, 'raise'>;
  readonly degraded: DegradedNodes;
  readonly table: SharedTable;
  readonly machine: PlacementMachine;
  readonly view: RoleView;
  readonly state: StateStore | undefined;
  readonly folders: MemberFolders;
  readonly registry: () => Registry;
  readonly copies: Copies | undefined;
  /** Where a node runs: replicas are kept on other hosts. */
  readonly hostOf: (node: string) => string;
  readonly zoneOf: ZoneOf;
  readonly count: (event: PlacementEvent) => void;
  /** This node owns more slots. */
  readonly moved: () => void;
  /** The role is left. */
  readonly ended: () => void;
  /** Runs what deletes the records. A later role of this name lacks none, and cannot begin meanwhile. */
  readonly erase: (run: () => Promise<void>) => Promise<void>;
}

/** A role as a module gives it, or one of which this node only keeps replicas. */
export interface RoleDefinition extends PlacementRole {
  readonly isCopyOnly?: true;
}
