import { must } from '../../../base/assert.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { ConnectorState, ConnectorStateOwner } from '../../bridges/api/feature-bridge.ts';
import { removeTopic } from './queue-messages.ts';

/** A removal of a device that has left the queue before it finished. */
export interface PendingRemoval {
  /** Sequence number of the device's first change in the stream of held changes, or 0 if it has none. */
  from: number;
  /** True if the removal was abandoned, so that the remaining old rows stay in the database. */
  isSkipped: boolean;
}

type StoredRemoval = readonly [device: string, from: number, isSkipped: boolean];

/**
 * Maximum number of pending removals, since all are stored with every write of the queue's position. Further removals
 * wait in the queue.
 */
export const pendingMax = 10_000;

export interface PendingParts {
  /** Whether the rows of a device are deleted, so that only its held changes remain to be written. */
  readonly isDeleted: (device: string) => boolean;
  /** Called with the devices whose removal is abandoned by `load`, because it could delete rows that came after it. */
  readonly onOutdated: (devices: readonly string[]) => void;
}

/**
 * The pending removals of a history in an external database. A removal deletes all rows of a device. One that takes
 * long leaves the queue of the history's bridge and becomes pending, so that it does not block other devices. Meanwhile
 * the new changes of its device wait (are held) in a separate stream. The bridge stores this list with the position of
 * the queue, in the format of docs/reference/formats.md.
 */
export class PendingRemovals implements ConnectorState {
  /** Pending removals by device, oldest first. */
  readonly byDevice = new Map<string, PendingRemoval>();
  readonly #parts: PendingParts;
  #owner: ConnectorStateOwner | undefined;

  constructor(parts: PendingParts) {
    this.#parts = parts;
  }

  get keys(): readonly string[] {
    return [...this.byDevice.keys()];
  }

  /** The queue that stores this state. It is known once `load` has run. */
  get owner(): ConnectorStateOwner {
    return must(this.#owner, 'the part of a bridge that has a link');
  }

  /**
   * Restores the stored removals. `isOutdated` means that a node of an earlier release has led the queue since they
   * were stored. Such a node ignores them and writes new rows for their devices. Resuming the removals would delete
   * those rows, so they are abandoned.
   */
  load(stored: unknown, owner: ConnectorStateOwner, isOutdated: boolean): void {
    const list = stored ?? [];
    if (!Array.isArray(list) || !list.every(isStoredRemoval)) {
      throw new ClusterError(
        'incompatible',
        'a newer release has stored the removals of this history: upgrade this node',
      );
    }
    this.#owner = owner;
    this.byDevice.clear();
    for (const [device, from, isSkipped] of list) {
      this.byDevice.set(device, { from, isSkipped: isSkipped || isOutdated });
    }
    const abandoned = isOutdated ? list.flatMap(([device, , isSkipped]) => (isSkipped ? [] : [device])) : [];
    if (abandoned.length > 0) this.#parts.onOutdated(abandoned);
  }

  toStored(): readonly StoredRemoval[] | undefined {
    if (this.byDevice.size === 0) return undefined;
    return Array.from(this.byDevice, ([device, { from, isSkipped }]) => [device, from, isSkipped]);
  }

  /**
   * Abandons the oldest removal whose rows are not yet deleted, for `scalebus bridge skip`. Resolves with false if
   * there is none.
   */
  async skip(): Promise<boolean> {
    const [device, removal] =
      [...this.byDevice].find(([key, { isSkipped }]) => !isSkipped && !this.#parts.isDeleted(key)) ?? [];
    if (removal === undefined) return false;
    await this.owner.deadLetter({ topic: removeTopic, value: device }, 'attempts', 'skipped on request');
    removal.isSkipped = true;
    return true;
  }
}

function isStoredRemoval(value: unknown): value is StoredRemoval {
  return Array.isArray(value) && value.map((field) => typeof field).join() === 'string,number,boolean';
}
