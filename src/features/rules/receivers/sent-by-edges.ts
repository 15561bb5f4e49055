import type { HostNode } from '../../../host/host-node.ts';
import type { Alarm } from '../api/rule-state.ts';
import { isSentByEdge } from '../edges/announced-at-edge.ts';
import { type KnownAlarms, readKnownAlarms } from '../edges/with-edge-alarms.ts';
import { placeWithDevice } from './alarm-places.ts';
import { placeOf } from './machine/alarm-place.ts';
import { edgeLine, type QueuedMessage } from './machine/message-queue.ts';
import type { StoredQueue } from './stored-queue.ts';

const outcome = { state: 'sent', failures: 0 } as const;

/**
 * The alarm changes that edges have sent in place of a receiver of their hub, for one reconciliation of its queue. The
 * queue has no message for such a change, so each reconciliation finds it missing. An edge that is away cannot confirm
 * it again, so its last known alarms count. Those are only in memory, so the queue also gets a record of the change.
 */
export class SentByEdges {
  readonly #rpc: HostNode['rpc'];
  readonly #queue: StoredQueue;
  readonly #receiver: string;
  /** The stored records, by `place`, that no missing change has needed yet. */
  readonly #unused: Map<string, QueuedMessage>;
  #known: KnownAlarms | undefined;

  constructor(rpc: HostNode['rpc'], queue: StoredQueue, receiver: string) {
    [this.#rpc, this.#queue, this.#receiver] = [rpc, queue, receiver];
    this.#unused = new Map(queue.own?.list(edgeLine).map((record) => [record.place, record]));
  }

  /** Returns the changes of active alarms that no edge is known to have sent, and records the others. */
  async omitSent(missing: readonly Alarm[]): Promise<readonly Alarm[]> {
    const unsent: Alarm[] = [];
    const records: QueuedMessage[] = [];
    for (const alarm of missing) {
      const [place, { atMs }] = [placeOf(alarm), alarm];
      const stored = this.#unused.get(place)?.atMs === atMs ? this.#unused.get(place) : undefined;
      const edge = await this.#findSender(alarm, stored?.alarm?.edge);
      if (edge === undefined) {
        unsent.push(alarm);
        continue;
      }
      this.#unused.delete(place);
      if (stored !== undefined) continue;
      records.push({ place, line: edgeLine, group: '', share: 0, atMs, alarm: { ...alarm, edge }, outcome });
    }
    await this.#store(records);
    return unsent;
  }

  /** Deletes the records that no longer apply. Call it only after a complete list of alarms. */
  deleteUnused(): Promise<void> {
    // A finished message without an alarm deletes the record that it replaces.
    return this.#store(Array.from(this.#unused.values(), (record) => ({ ...record, alarm: undefined })));
  }

  /** Returns the edge that has sent this change. A stored answer counts only while its edge's alarms are unknown. */
  async #findSender(alarm: Alarm, storedEdge: string | undefined): Promise<string | undefined> {
    // A receiver that has announced an alarm itself also announces its further changes.
    if (this.#queue.own?.find(placeOf(alarm), '')?.alarm?.active === true) return undefined;
    const known = (this.#known ??= await readKnownAlarms(this.#rpc));
    if (storedEdge !== undefined && !known.edges.has(storedEdge)) return storedEdge;
    const twin = known.alarms.get(placeWithDevice(alarm));
    return twin !== undefined && isSentByEdge(alarm, twin, this.#receiver) ? twin.alarm.edge : undefined;
  }

  async #store(records: readonly QueuedMessage[]): Promise<void> {
    await Promise.all(records.map((message) => this.#queue.add({ message, waitMs: 0 })));
  }
}
