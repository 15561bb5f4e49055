/**
 * What placement does when the state store, the key-value store of the data directory, reaches its size limit. Changes
 * that need more space can be rejected while the owner of their keys or one of its replicas is full, and the operator
 * gets a warning.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { WarningLog } from '../../../base/warning-log.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';
import type { RoleContext } from '../machine/role-context.ts';
import type { RoleView } from '../role-view.ts';

const remedy = 'objects, shared data, retained messages or sessions, or add nodes';

/** True if a store holds more than `factor` times its limit. */
export function isStoreFull(state: StateStore | undefined, factor = 1): boolean {
  const size = state?.size;
  return size !== undefined && size.bytes > factor * size.bytesMax;
}

/**
 * Returns the name of a follower (replica node) of this slot (group of keys) that has published that its state store is
 * full. Followers that are being replaced (`isRetiring`) are ignored.
 */
export function findFullFollower({ slots }: RoleContext, view: RoleView, slot: number): string | undefined {
  for (const { node, isRetiring } of slots[slot]?.ownership?.followers.values() ?? []) {
    if (!isRetiring && view.nodes.get(node)?.stance.isFull === true) return node;
  }
  return undefined;
}

/** The error for a change that was rejected because a node's state store is full. */
export function createFullError(node: string): ClusterError {
  const message = `the state store of node ${node} is full, so this change was not stored: delete ${remedy}`;
  return new ClusterError('disk-full', message, { ran: false });
}

/** Raises a health warning while the state store is full. */
export class StoreCapacity {
  readonly #state: StateStore | undefined;
  readonly #health: Pick<NodeHealth, 'raise'>;
  readonly #errorLog: WarningLog;
  #clearWarning: (() => void) | undefined;

  constructor(state: StateStore | undefined, health: Pick<NodeHealth, 'raise'>, errorLog: WarningLog) {
    this.#state = state;
    this.#health = health;
    this.#errorLog = errorLog;
  }

  check(): void {
    if (isStoreFull(this.#state)) {
      this.#clearWarning ??= this.#raise();
      return;
    }
    this.#clearWarning?.();
    this.#clearWarning = undefined;
  }

  #raise(): () => void {
    const subject = 'state store';
    this.#errorLog.warn(`the state store is full: delete ${remedy}`, subject, { ...this.#state?.size });
    return this.#health.raise({
      kind: 'stopped',
      subject,
      message: 'The state store of this node is full. Changes that need more space may be refused or wait.',
      remedy: `Delete ${remedy}. Free space on the disk does not help.`,
    });
  }
}
