import { hashBytes } from '../../../base/hash.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { liveLagMs } from '../../devices/api/machine/report-order.ts';
import type { RuleMessage } from '../api.ts';
import type { KeyState, MessagePosition } from '../machine/key-state.ts';
import type { CompiledRule } from '../rule-reader.ts';
import type { NewestReadings } from './newest-readings.ts';
import type { OwnedSlot } from './owned-slot.ts';
import { isPartialReport } from './partial-reports.ts';
import type { PresentTopic } from './rule-host.ts';

/** A report can itself bring its device online, and its time then precedes that of the state by less than this. */
const onlineLagMs = 1000;

/** What the result of a report depends on, besides its values. `source` is the node that has received it. */
type ReportContext = Pick<RuleMessage, 'topic' | 'source' | 'facts'>;

/**
 * Recognizes the devices whose backfill (`PresentState`) would only repeat what the alarm has just evaluated. The key
 * of a healthy device has no state, so the backfill would otherwise read the latest values of a whole fleet.
 *
 * A report is *fresh* while all of this holds:
 * - It is the last event of its key, it is complete, and the alarm had a result for it. The alarm then drops all older
 *   values as late.
 * - Newer reports take the same path to this node. The report was made after the rule started or resumed, and after
 *   this node took over the key, and the device is still online at the same node.
 * - The labels and settings of the device are unchanged.
 *
 * The only memory is a hash of the report's context beside its position in `NewestReadings`, whose limit applies.
 */
export class EvaluatedReports {
  readonly #positions: NewestReadings;
  readonly #codec: Codec;
  /** The device attributes that the rule reads, or `undefined` while no reports are tracked. */
  #attributeNames: readonly string[] | undefined;
  /** Earlier reports are not fresh. */
  #sinceMs = 0;

  constructor(positions: NewestReadings, codec: Codec) {
    this.#positions = positions;
    this.#codec = codec;
  }

  /** Tracks the reports of a rule until `stop`, unless their results can change in ways that are not seen here. */
  start({ plan, joins, attributes: { names } }: CompiledRule, nowMs: number): void {
    const readsOnlyEntry = names.every((name) => name === 'labels' || name === 'settings');
    const isTracked = plan.ordersReadings && !plan.readsClock && joins.length === 0 && readsOnlyEntry;
    this.#attributeNames = isTracked ? names : undefined;
    this.forgetAll(nowMs);
  }

  stop(): void {
    this.#attributeNames = undefined;
  }

  forgetAll(nowMs: number): void {
    this.#sinceMs = nowMs;
  }

  /** Call it for an event that was refused. */
  forget(slot: OwnedSlot, key: string): void {
    this.#positions.setContextHash(slot, key, undefined);
  }

  /**
   * Call it after each event, once the position of its key is cached. `before` is the position from before the event,
   * which changes only if the alarm had a result.
   */
  record(slot: OwnedSlot, state: KeyState, event: RuleMessage, before: MessagePosition | undefined): void {
    if (this.#attributeNames === undefined) return;
    const mayBeFresh = state.reading !== before && state.isBlank && !isPartialReport(event.topic, event.value);
    this.#positions.setContextHash(slot, state.key, mayBeFresh ? this.#hash(event) : undefined);
  }

  /** True if the last event of a key is a fresh report on this topic. */
  has(slot: OwnedSlot, key: string, { topic, connection }: PresentTopic): boolean {
    const cached = this.#attributeNames === undefined ? undefined : this.#positions.find(slot, key);
    if (connection === undefined || cached?.contextHash === undefined || cached.reading === undefined) return false;
    const [connectionNumber, , arrivedMs, deviceMs, isLive] = cached.reading[1];
    if (connectionNumber === 0 || arrivedMs < connection.sinceMs - onlineLagMs) return false;
    // The timestamp of a device orders its reports, so an earlier report can count as newer by the error of that time.
    const madeMs = deviceMs === undefined ? arrivedMs : Math.min(arrivedMs, deviceMs) - 2 * liveLagMs;
    if ((deviceMs !== undefined && isLive !== true) || madeMs <= Math.max(this.#sinceMs, slot.ownedMs)) return false;
    return cached.contextHash === this.#hash({ topic, source: connection.node, facts: connection.readEntry() });
  }

  /** The hash includes `#sinceMs`, so that `forgetAll` also works after the clock was set back. */
  #hash({ topic, source, facts }: ReportContext): number {
    const context: unknown[] = [this.#sinceMs, topic, source];
    for (const name of this.#attributeNames ?? []) context.push(facts?.[name] ?? null);
    // A signed 32-bit integer needs no heap object.
    return hashBytes(this.#codec.encode(context)) | 0;
  }
}
