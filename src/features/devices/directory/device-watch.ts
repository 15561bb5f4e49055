import { AbortListener } from '../../../base/abort-listener.ts';
import { readField } from '../../../base/errors.ts';
import { topicSegment } from '../../../base/topic.ts';
import type { BusSubscription } from '../../../cluster/bus/api.ts';
import type { DeviceState, DeviceStatus } from '../api.ts';
import { matches, type ScopedFilter, type StateEvent } from './device-info.ts';
import { findStateName } from './device-name.ts';
import { type OwnerCalls, type Owners, statesPerPage } from './directory-calls.ts';
import type { DirectoryContext } from './directory-context.ts';
import { forEachConcurrently } from './directory-budget.ts';
import { forgetS } from './record-sweeper.ts';
import { Rounds } from './rounds.ts';

interface Watched {
  event: StateEvent;
  /** The state that was last yielded to the reader. */
  yieldedState: DeviceState | undefined;
  /** The value of `#eventCount` when the last event about this device arrived. */
  lastEventNumber: number;
  /** When the owner was first found to have no record of the device. */
  missingAt: number | undefined;
}

/** Time allowed for a device's node to rewrite a lost record. */
const repairMs = 10_000;

/**
 * The iterator behind one call of `devices.watch`. Device records are divided into slots, and the node that owns a slot
 * publishes an event for each change of state, to which this class subscribes. Events can be lost when a node fails, so
 * it also periodically compares each slot with its owner. Changes are coalesced: a slow reader gets only the latest
 * state of each device.
 */
export class DeviceWatch implements AsyncIterableIterator<DeviceStatus, undefined> {
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #filter: ScopedFilter;
  readonly #activeWatches: Set<DeviceWatch>;
  /** The watched devices by slot, and then by name. */
  readonly #slots = new Map<number, Map<string, Watched>>();
  /**
   * For each slot, the hash that its owner returned at the last comparison. The next comparison sends it back, and gets
   * no states if it still matches. An event for the slot deletes its hash.
   */
  readonly #digests = new Map<number, number>();
  /** Devices whose state may differ from the one that the reader got last. */
  readonly #changed = new Set<Watched>();
  /** Wakes the calls of `next` that wait for a change. */
  readonly #readers: (() => void)[] = [];
  readonly #subscription: BusSubscription;
  readonly #compareLoop: Rounds;
  readonly #abort: AbortListener | undefined;
  /** Counts accepted events, so that a comparison can recognize those that arrived while it ran. */
  #eventCount = 0;

  /** @param activeWatches - The active watches. This one is a member until it stops. */
  constructor(
    context: DirectoryContext,
    owners: Owners,
    { signal, ...filter }: ScopedFilter & { signal?: AbortSignal },
    activeWatches: Set<DeviceWatch>,
  ) {
    this.#context = context;
    this.#owners = owners;
    this.#filter = filter;
    const pattern = `/device-state/${filter.product === undefined ? '*' : topicSegment(filter.product)}/*`;
    const onLoss = (): void => this.compareSoon();
    this.#subscription = context.bus.subscribe(
      pattern,
      (event) => (findStateName(event) === undefined ? undefined : this.#onEvent(event.value)),
      { onGap: onLoss, onDropped: onLoss },
    );
    const slots =
      filter.devices === undefined ? owners.slots : [...new Set(filter.devices.map((name) => owners.slotOf(name)))];
    this.#compareLoop = new Rounds(context, 500, () => forEachConcurrently(slots, 8, (slot) => this.#compare(slot)));
    this.#compareLoop.restart(0);
    this.#activeWatches = activeWatches.add(this);
    this.#abort = signal && new AbortListener(signal);
    this.#abort?.start(() => this.stop());
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<DeviceStatus, undefined>> {
    while (this.#activeWatches.has(this)) {
      for (const watched of this.#changed) {
        this.#changed.delete(watched);
        if (watched.yieldedState === watched.event.state) continue;
        const { version: _version, epoch: _epoch, wanted: _desired, ...eventFields } = watched.event;
        const { labels: _labels, parent: _parent, ...value } = eventFields;
        watched.yieldedState = value.state;
        return { done: false, value };
      }
      await new Promise<void>((resolve) => {
        this.#readers.push(resolve);
      });
    }
    return { done: true, value: undefined };
  }

  async return(): Promise<IteratorResult<DeviceStatus, undefined>> {
    this.stop();
    return { done: true, value: undefined };
  }

  compareSoon(): void {
    this.#compareLoop.restart();
  }

  stop(): void {
    this.#activeWatches.delete(this);
    this.#subscription.stop();
    this.#compareLoop.stop();
    this.#abort?.stop();
    for (const wake of this.#readers.splice(0)) wake();
  }

  #onEvent(event: unknown): void {
    if (!isStateEvent(event)) return;
    const slot = this.#owners.slotOf(event.device);
    const watched = this.#slots.get(slot)?.get(event.device);
    const isSelected = matches(this.#filter, event);
    if (!isSelected && watched === undefined) return;
    this.#digests.delete(slot);
    // Do not apply an event that looks outdated or wrong, but do not just drop it either: compare with the owner
    // instead. A lower version can be valid, if an owner with a slow clock has recreated the record.
    if (watched !== undefined && (event.version < watched.event.version || this.#isFalseNodeLoss(event, watched))) {
      this.compareSoon();
      return;
    }
    this.#eventCount += 1;
    // A device that no longer matches the filter is reported as `unknown`, without further details.
    this.#set(
      slot,
      isSelected ? event : { device: event.device, state: 'unknown', version: event.version },
    ).lastEventNumber = this.#eventCount;
  }

  /**
   * True if the record's owner reports that the device's node is lost, although that node is still a member here and
   * has not restarted, which would change its `epoch`. The node will then correct the record itself.
   */
  #isFalseNodeLoss({ reason }: StateEvent, watched: Watched | undefined): boolean {
    const { node = '', epoch } = watched?.event ?? {};
    return reason === 'node-lost' && epoch !== undefined && this.#context.members.get(node) === epoch;
  }

  #set(slot: number, event: StateEvent): Watched {
    const devices = this.#slots.get(slot) ?? new Map<string, Watched>();
    const watched = devices.get(event.device) ?? {
      event,
      yieldedState: undefined,
      lastEventNumber: 0,
      missingAt: undefined,
    };
    this.#slots.set(slot, devices.set(event.device, watched));
    watched.event = event;
    watched.missingAt = undefined;
    if (watched.yieldedState === event.state) return watched;
    this.#changed.add(watched);
    this.#readers.shift()?.();
    return watched;
  }

  async #compare(slot: number): Promise<void> {
    const eventCountAtStart = this.#eventCount;
    const found = new Set<string>();
    let digest: number | undefined;
    for (let after: string | undefined = ''; after !== undefined;) {
      if (!this.#activeWatches.has(this)) return;
      const lastDigest = after === '' ? this.#digests.get(slot) : undefined;
      const page: OwnerCalls['states'][1] = await this.#owners.call(slot, 'states', {
        filter: this.#filter,
        after,
        digest: lastDigest,
      });
      // The slot is unchanged.
      if (page.states === undefined) return;
      digest ??= page.digest;
      await this.#context.throttle.awaitTurn(page.states.length / 8);
      for (const event of page.states) {
        const watched = this.#slots.get(slot)?.get(event.device);
        if (this.#isFalseNodeLoss(event, watched)) continue;
        found.add(event.device);
        // Do not overwrite an event that has arrived during this comparison, unless the owner's state is newer.
        if (
          watched === undefined ||
          watched.lastEventNumber <= eventCountAtStart ||
          event.version > watched.event.version
        ) {
          this.#set(slot, event);
        }
      }
      // Only a full page can have a successor.
      after = page.states[statesPerPage - 1]?.device;
    }
    if (this.#reconcileUnlisted(slot, found, eventCountAtStart) && digest !== undefined) {
      this.#digests.set(slot, digest);
    } else this.#digests.delete(slot);
  }

  /** Handles the watched devices that the owner did not list. Returns false if the slot must be read again. */
  #reconcileUnlisted(slot: number, found: ReadonlySet<string>, eventCountAtStart: number): boolean {
    let isUpToDate = true;
    for (const [name, watched] of this.#slots.get(slot) ?? []) {
      if (
        watched.lastEventNumber > eventCountAtStart ||
        (!found.has(name) && !this.#handleMissingRecord(slot, watched))
      ) {
        isUpToDate = false;
      }
    }
    return isUpToDate;
  }

  /**
   * Handles a watched device for which the owner has no record, because the record is lost or on the other side of a
   * partition. The node to which the device is connected normally writes it again. Returns false while that may still
   * happen.
   */
  #handleMissingRecord(slot: number, watched: Watched): boolean {
    const { clock, members } = this.#context;
    const { epoch, ...event } = watched.event;
    // An event has an `epoch` only if the device is connected, so nobody will rewrite this record. Keep the last state,
    // and stop tracking the device after `forgetS` seconds, when its record would have been deleted anyway. The version
    // is a time in microseconds.
    if (epoch === undefined) {
      if (event.version / 1e6 < clock.wallMs() / 1000 - forgetS) this.#slots.get(slot)?.delete(event.device);
      return true;
    }
    const isNodeAlive = members.get(event.node ?? '') === epoch;
    watched.missingAt ??= clock.now();
    // Wait only briefly if the device's node is gone, because that node cannot rewrite the record.
    if (clock.now() < watched.missingAt + (isNodeAlive ? repairMs : 400)) {
      this.compareSoon();
      return false;
    }
    const state = isNodeAlive || event.edge !== undefined ? 'unknown' : 'offline';
    this.#set(slot, { ...event, state, reason: isNodeAlive ? 'record-lost' : 'node-lost', sinceMs: clock.wallMs() });
    return true;
  }
}

const states: ReadonlySet<unknown> = new Set(['online', 'offline', 'silent', 'unknown']);

function isStateEvent(value: unknown): value is StateEvent {
  return (
    typeof readField(value, 'device') === 'string' &&
    typeof readField(value, 'version') === 'number' &&
    states.has(readField(value, 'state'))
  );
}
