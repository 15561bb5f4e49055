import { dataDepthMax, isData, toDataOfThisRealm, isMap, isSet } from '../../../base/data.ts';
import type { ReportOrder } from '../../devices/api/machine/report-order.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';
import type { AlarmTrend } from './alarm-trend.ts';

/**
 * Each new key copies this empty array instead of using the literal `[]`. V8 tracks how long the objects of each
 * literal live. Decoded keys live until the next write, so a garbage collection can find nearly all of them alive. V8
 * would then allocate all later arrays of that literal in the old generation, where they remain long after the write.
 */
const noWindows: readonly OpenWindow[] = [];
/**
 * Template for `OpenWindow.numbers`. It is first filled with NaN, so that V8 stores unboxed doubles in it and in its
 * slices.
 */
const zeros: readonly number[] = Array.from({ length: 255 }, () => Number.NaN).fill(0);

/** A window that still accepts events. */
export class OpenWindow {
  startMs: number;
  endMs: number;
  count: number = 0;
  /** Two entries per aggregate: its count, and its running result or the byte size of its list. */
  readonly numbers: number[];
  /** One entry per aggregate. Allocated only if an aggregate stores values, as `first` and `collect` do. */
  values: unknown[] | undefined = undefined;

  /** `numberCount` is at most 255. */
  constructor(startMs: number, endMs: number, numberCount: number) {
    this.startMs = startMs;
    this.endMs = endMs;
    this.numbers = zeros.slice(0, numberCount);
  }
}

/** An event in the reorder buffer, which waits for older events before it is added to its windows. */
export type HeldEvent = readonly [
  timeMs: number,
  bytes: number,
  /** The inputs of the aggregates, or `undefined` if they depend on the previous event and are computed on release. */
  inputs: unknown[] | undefined,
  message: RuleMessage | undefined,
];

/**
 * A streak of consecutive late events: the arrival time of the first one, its own timestamp, and the number of events.
 */
export type LateStreak = readonly [sinceMs: number, timeMs: number, count: number];

/** The position of a message among those of its device. An alarm compares positions to recognize a delayed message. */
export type MessagePosition = readonly [
  /** Hash of the device, because devices of two products can share a key. */
  source: number,
  order: ReportOrder,
  /**
   * True if the record of the key must store this position. Otherwise the next node that owns the key can recover it
   * from the latest values that the cluster stores for the device.
   */
  mustStore: boolean,
];

/**
 * The state of one key of a stateful rule: its windows, its alarm and the times from which its timers follow. A key is
 * a result of the rule's `each`, such as a device id. `RuleMachine` changes the state on the node that owns the key,
 * and it is stored and replicated as a binary record.
 *
 * Times are on the clock of that node, unless they are marked as *key time*, which follows the timestamps of this key's
 * events (see `skewMs`).
 */
export class KeyState {
  readonly key: string;
  /** False if the key has no record yet. */
  isStored: boolean = false;
  /** When the last event arrived. */
  usedMs: number = 0;
  /** When the timer of the rule next checks the key. It is never later than the next deadline of the key. */
  wakeMs: number | undefined = undefined;
  /** Offset of the key time: key time = node clock + `skewMs`. Set only in rules with `time`. */
  skewMs: number | undefined = undefined;
  /** Key time: the end of the last closed window, or the last time that `at` fired. */
  closedMs: number | undefined = undefined;
  /** Key time of the newest event that is not in the reorder buffer. */
  eventMs: number | undefined = undefined;
  /**
   * The position of the newest message that the alarm could evaluate. Older messages of the same device are dropped.
   */
  reading: MessagePosition | undefined = undefined;
  /**
   * Key time since which `raise` has been true or, for an active alarm, since which its clear condition has been true.
   */
  holdsMs: number | undefined = undefined;
  /** Length of the running `for`, `clearFor` or `silent` wait, if an expression defines it. */
  waitMs: number | undefined = undefined;
  /** When the key was last seen, which is the start of the `silent` wait. */
  heardMs: number | undefined = undefined;
  /** When the alarm was last announced, or when the `everyMs` throttle last let an output pass. */
  toldMs: number | undefined = undefined;
  /**
   * The time from which the delays of the alarm's escalations count. Unlike `alarm.raisedMs`, which is the fallback, it
   * is adjusted when the key moves to a node with another clock.
   */
  unseenMs: number | undefined = undefined;
  /** Counter for output ids, used when the time alone does not make an id unique. */
  serial: number | undefined = undefined;
  /** The open windows, sorted by end time. */
  windows: OpenWindow[] = noWindows.slice();
  /**
   * The reorder buffer: events that are held until older ones have had time to arrive, sorted by event time. It is
   * `undefined` rather than empty.
   */
  held: HeldEvent[] | undefined = undefined;
  /** Total size of the events in `held`. */
  heldBytes: number = 0;
  /** The current streak of late events, from which a device clock that was set back is detected. */
  lateRun: LateStreak | undefined = undefined;
  /** True if the alarm has evaluated an empty window since the last non-empty one. */
  isQuiet: boolean = false;
  /**
   * The state of the `delta` aggregates, which compute the consumption from the readings of cumulative meters. It is
   * unrelated to the field `reading`. The array has five consecutive sections, one for each field of a `Meter`, and
   * each section has one entry per aggregate.
   */
  readings: (number | undefined)[] | undefined = undefined;
  /** Key times of the last events for which `raise` was true. Set only if the alarm counts such events (`times`). */
  hits: number[] | undefined = undefined;
  /** Value of the previous event, for the variable `previous`. */
  previous: unknown = undefined;
  /** The last output, for the variable `published`. */
  published: unknown = undefined;
  /** The last event of the open windows. */
  event: RuleMessage | undefined = undefined;
  /** The message that the alarm last evaluated. A timer passes it to the actions. */
  cause: RuleMessage | undefined = undefined;
  alarm: Alarm | undefined = undefined;
  /** Hashes of the changes that preceded `alarm`, including those of earlier alarms, oldest first. A merge needs them. */
  superseded: readonly number[] | undefined = undefined;
  /** The current values and the peaks of the active alarm. */
  trend: AlarmTrend | undefined = undefined;
  /**
   * Alarms whose end has not been announced yet. They were ended by a new version of the rule, or by the merge of two
   * states after a network partition.
   */
  ended: Alarm[] | undefined = undefined;

  constructor(key: string) {
    this.key = key;
  }

  /** True if the record needs the codec-encoded part after its fixed numeric fields. */
  get hasValues(): boolean {
    if (this.previous !== undefined || this.published !== undefined || this.isQuiet) return true;
    if ((this.held ?? this.lateRun ?? this.unseenMs) !== undefined) return true;
    return (this.readings ?? this.hits ?? this.event ?? this.cause ?? this.alarm ?? this.ended) !== undefined;
  }

  /**
   * True if the state has a field that was added to the record format later. Such fields are encoded in an extra list.
   */
  get hasEventOrder(): boolean {
    if (this.isQuiet || (this.trend ?? this.superseded) !== undefined) return true;
    return (this.held ?? this.lateRun ?? this.unseenMs ?? this.reading ?? this.waitMs) !== undefined;
  }

  /**
   * True if the state is equivalent to that of a new key, and so needs no record. A position counts only if its flag
   * `mustStore`, at index 2, is set.
   */
  get isBlank(): boolean {
    const number = this.wakeMs ?? this.closedMs ?? this.eventMs ?? this.toldMs ?? this.serial;
    return number === undefined && !this.hasValues && this.reading?.[2] !== true;
  }

  /** True if the key needs a record only because of its `reading`. */
  get hasOnlyReading(): boolean {
    return this.reading?.[2] === true && Object.assign(new KeyState(this.key), this, { reading: undefined }).isBlank;
  }

  /** True if the key may be evicted. */
  get isIdle(): boolean {
    return this.wakeMs === undefined && this.alarm?.active !== true;
  }
}

/** Maximum size of one value that a key stores. */
export const valueBytesMax = 16_384;

/**
 * Estimates the size of a value in bytes, and stops counting above `valueBytesMax`. Returns `Infinity` for a value that
 * a record cannot store.
 */
export function estimateStoredBytes(value: unknown): number {
  const depth = dataDepthMax / 2;
  return isData(value, depth) || isData(toDataOfThisRealm(value), depth)
    ? estimateDataBytes(value, valueBytesMax)
    : Infinity;
}

function estimateDataBytes(value: unknown, leftBytes: number): number {
  if (typeof value === 'string') return value.length + 2;
  if (typeof value !== 'object' || value === null) return 8;
  if (ArrayBuffer.isView(value)) return value.byteLength;
  let bytes = 2;
  // Check `Symbol.iterator` first, because `isMap` and `isSet` are slow when they return false.
  const isList = Array.isArray(value) || (Symbol.iterator in value && (isMap(value) || isSet(value)));
  if (!isList) for (const name of Object.keys(value)) bytes += name.length;
  for (const item of isList ? value : Object.values(value)) {
    bytes += estimateDataBytes(item, leftBytes - bytes);
    if (bytes > leftBytes) break;
  }
  return bytes;
}

/**
 * Returns a message in the form in which a key stores it. An oversized value is replaced by null, because the event
 * must still count.
 */
export function toStoredMessage(message: RuleMessage): RuleMessage {
  return estimateStoredBytes(message.value) > valueBytesMax ? { ...message, value: null } : message;
}
