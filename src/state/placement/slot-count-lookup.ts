import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { retryWhile } from '../../base/time/retry.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import type { Links } from '../../cluster/link/api.ts';
import { findDefaultSlotsOf040 } from '../../host/upgrade-from-0.4.ts';
import type { Registry } from '../registry/api.ts';
import type { SlotChoice } from './api.ts';
import { readStoredSlots } from './api/read-stored-slots.ts';
import { claimsPath } from './claim-json.ts';
import type { ClusterSetup } from './cluster-setup.ts';
import type { MemberDataDirectories } from './role-outsiders.ts';
import { findSlots } from './role-view.ts';

export interface SlotLookupDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly links: Links;
  readonly table: SharedTable;
  readonly state: StateStore | undefined;
  readonly setup: ClusterSetup;
  readonly dataDirectories: MemberDataDirectories;
  readonly registry: () => Registry;
  readonly stopRequested: CancelToken;
}

/**
 * The slots of a new role. Each slot of a strict role costs a write to the registry whenever it moves, even if it is
 * empty. With 256, the shares of 20 nodes still differ by only about a quarter.
 */
export const slotsDefault = 256;
const retryMs = 250;

/**
 * Returns the number of slots that a role already has in the cluster, or the default if the role is new. The number can
 * never change, so this waits for as long as a data directory that may have the role is out of reach. Resolves with
 * `undefined` if the node stops first.
 */
export function lookUpSlots(deps: SlotLookupDeps, role: string): Promise<SlotChoice | undefined> {
  const { clock, logger, state, stopRequested } = deps;
  return retryWhile(
    clock,
    {
      budget: 'slot count',
      pause: retryMs,
      isWanted: () => !stopRequested.cancelled,
      wake: (listener) => stopRequested.listen(listener),
      onRetry: (error) => logger.debug('the number of slots is not known yet', { role, error }),
    },
    async () => {
      const stored =
        (state && readStoredSlots(state, role)) ??
        (findRunningSlots(deps, role) === undefined ? await fetchStoredSlots(deps, role) : undefined);
      // Another node may have joined the role meanwhile, and may itself have taken it for new.
      const slots = stored ?? findRunningSlots(deps, role) ?? slotsDefault;
      return { slots, mayBeWrong: stored === undefined && slots === slotsDefault };
    },
  );
}

function findRunningSlots({ table, links }: SlotLookupDeps, role: string): number | undefined {
  return findSlots(role, table) ?? findDefaultSlotsOf040(links.links());
}

async function fetchStoredSlots(deps: SlotLookupDeps, role: string): Promise<number | undefined> {
  const { setup, state, dataDirectories, registry } = deps;
  if (setup.isDataUnknown) throw new ClusterError('unavailable', 'this node has not reached its cluster');
  if (!setup.hasDataNodes) return undefined;
  // Only a majority of the voters can respond, and one of those holds replicas of each stored role.
  await registry().get(claimsPath);
  const members = dataDirectories.members();
  if (state === undefined && members.length === 0) throw new ClusterError('unavailable', 'no data node is running');
  const stored = await Promise.all(members.map((member) => dataDirectories.slots(member, role)));
  return stored.find((slots) => slots !== undefined);
}
