import { ClusterError } from '../../../base/errors.js';
import type { WarningLog } from '../../../base/fault-log.js';
import type { NodeHealth } from '../../../host/concerns.js';
import type { StateStore } from '../../../io/storage/state-store.js';
import type { RoleContext } from '../machine/role-context.js';
import type { RoleView } from '../role-view.js';

const remedy = 'objects, shared data, retained messages or sessions, or add nodes';

/** True if a store holds more than `factor` times its limit. */
export function isStoreFull(state: StateStore | undefined, factor = 1): boolean {
  const size = state?.size;
  return size !== undefined && size.bytes > factor * size.bytesMax;
}

/** A follower of an owned slot whose state store is full. */
export function findFullCopy({ slots }: RoleContext, view: RoleView, slot: number): string | undefined {
  for (const { node, isRetiring } of slots[slot]?.ownership?.followers.values() ?? []) {
    if (!isRetiring && view.nodes.get(node)?.stance?.isFull === true) return node;
  }
  return undefined;
}

/** The error for a change that was rejected because a node's state store is full. */
export function createFullError(node: string): ClusterError {
  const text = `the state store of node ${node} is full, so this change was not stored: delete ${remedy}`;
  return new ClusterError('disk-full', text, { ran: false });
}

/** Raises a health warning while the state store is full. */
export class StoreCapacity {
  readonly #state: StateStore | undefined;
  readonly #concerns: Pick<NodeHealth, 'raise'>;
  readonly #faults: WarningLog;
  #clear: (() => void) | undefined;

  constructor(state: StateStore | undefined, concerns: Pick<NodeHealth, 'raise'>, faults: WarningLog) {
    this.#state = state;
    this.#concerns = concerns;
    this.#faults = faults;
  }

  check(): void {
    if (isStoreFull(this.#state)) {
      this.#clear ??= this.#raise();
      return;
    }
    this.#clear?.();
    this.#clear = undefined;
  }

  #raise(): () => void {
    const subject = 'state store';
    this.#faults.warn(`the state store is full: delete ${remedy}`, subject, { ...this.#state?.size });
    return this.#concerns.raise({
      kind: 'stopped',
      subject,
      message: 'The state store of this node is full. Changes that need more space may be refused or wait.',
      remedy: `Delete ${remedy}. Free space on the disk does not help.`,
    });
  }
}
