import { must } from '../../../base/assert.js';
import { ClusterError } from '../../../base/errors.js';
import type { EndState, EndStateOwner } from '../../bridges/api/feature-bridge.js';
import { removeTopic } from './queue-messages.js';

/** A removal that has left the queue before its end. */
export interface PendingRemoval {
  /** The sequence in the stream of held changes at which those of its device begin, or 0 if it has none. */
  from: number;
  /** The rest of the old rows stay. */
  isSkipped: boolean;
}

type StoredRemoval = readonly [device: string, from: number, isSkipped: boolean];

/** Each write of the position of the queue has all of them. Further removals wait in the queue. */
export const pendingMax = 10_000;

/** What the pending removals need of their history. */
export interface PendingParts {
  /** Whether the rows of a device are gone, so that only its held changes are left to do. */
  readonly isDeleted: (device: string) => boolean;
  /** Gets the devices whose removal is given up, because an earlier release may have written later rows of them. */
  readonly onOutdated: (devices: readonly string[]) => void;
}

/** The pending removals of a history, which its bridge stores; see docs/reference/formats.md. */
export class PendingRemovals implements EndState {
  /** By device, the oldest first. */
  readonly all = new Map<string, PendingRemoval>();
  readonly #parts: PendingParts;
  #owner: EndStateOwner | undefined;

  constructor(parts: PendingParts) {
    this.#parts = parts;
  }

  get keys(): readonly string[] {
    return [...this.all.keys()];
  }

  get owner(): EndStateOwner {
    return must(this.#owner, 'the part of a bridge that has a link');
  }

  load(stored: unknown, owner: EndStateOwner, isOutdated: boolean): void {
    const list = stored ?? [];
    if (!Array.isArray(list) || !list.every(isStoredRemoval)) {
      throw new ClusterError(
        'incompatible',
        'a newer release has stored the removals of this history: upgrade this node',
      );
    }
    this.#owner = owner;
    this.all.clear();
    for (const [device, from, isSkipped] of list) this.all.set(device, { from, isSkipped: isSkipped || isOutdated });
    const givenUp = isOutdated ? list.flatMap(([device, , isSkipped]) => (isSkipped ? [] : [device])) : [];
    if (givenUp.length > 0) this.#parts.onOutdated(givenUp);
  }

  toStored(): readonly StoredRemoval[] | undefined {
    if (this.all.size === 0) return undefined;
    return Array.from(this.all, ([device, { from, isSkipped }]) => [device, from, isSkipped]);
  }

  async skip(): Promise<boolean> {
    const [device, removal] =
      [...this.all].find(([key, { isSkipped }]) => !isSkipped && !this.#parts.isDeleted(key)) ?? [];
    if (removal === undefined) return false;
    await this.owner.giveUp({ topic: removeTopic, value: device }, 'attempts', 'skipped on request');
    removal.isSkipped = true;
    return true;
  }
}

function isStoredRemoval(value: unknown): value is StoredRemoval {
  return Array.isArray(value) && value.map((field) => typeof field).join() === 'string,number,boolean';
}
