import { dataDepthMax, isData, toOwnData, isMap, isSet } from '../../../base/data.js';
import type { ReportOrder } from '../../devices/api/machine/report-order.js';
import type { Alarm } from '../api/rule-state.js';
import type { RuleMessage } from '../api.js';

/**
 * Decoded keys are made without literals. They live until the next write, so a collection of young objects can find nearly all of them
 * alive. V8 then puts every later object of such a literal into the old space, where it stays long after that write.
 */
const noWindows: readonly OpenWindow[] = [];
/** It begins with NaN, so that V8 stores doubles in it and in its parts. */
const zeros: readonly number[] = Array.from({ length: 255 }, () => Number.NaN).fill(0);

/** A window that still takes events. */
export class OpenWindow {
  startMs: number;
  endMs: number;
  count: number = 0;
  /** Two for each aggregate. */
  readonly numbers: number[];
  /** One for each aggregate, if one of them keeps values. */
  values: unknown[] | undefined = undefined;

  /** `numberCount` is at most 255. */
  constructor(startMs: number, endMs: number, numberCount: number) {
    this.startMs = startMs;
    this.endMs = endMs;
    this.numbers = zeros.slice(0, numberCount);
  }
}

/** An event that waits for older ones before it goes into its windows. */
export type HeldEvent = readonly [
  timeMs: number,
  bytes: number,
  /** What it adds to the aggregates; `undefined` if that depends on the event before it. */
  inputs: unknown[] | undefined,
  message: RuleMessage | undefined,
];

/** Late events in a row: when the first one came, its own time, and their number. */
export type LateRun = readonly [sinceMs: number, timeMs: number, count: number];

/** The order of a report or event. */
export type Reading = readonly [
  /** A hash of its device, because devices of two products can share a key. */
  source: number,
  order: ReportOrder,
  /** The latest values of the device cannot tell this order to the next owner of the key, so the record must. */
  mustStore: boolean,
];

/** What a rule remembers of one key. Times are by the clock of the owner, or else marked as *key time*: see `skewMs`. */
export class KeyState {
  readonly key: string;
  /** False if no record has this key yet. */
  isStored: boolean = false;
  /** When the last event came. */
  usedMs: number = 0;
  /** When the timer looks at the key again. Never after its next deadline. */
  wakeMs: number | undefined = undefined;
  /** The key time is the clock plus this. Only rules with `time` have it. */
  skewMs: number | undefined = undefined;
  /** Key time: the end of the last window that ended, or the last time of `at`. */
  closedMs: number | undefined = undefined;
  /** Key time of the newest event that is not held. */
  eventMs: number | undefined = undefined;
  /** The newest reading that the alarm could judge. See `RulePlan.ordersReadings`. */
  reading: Reading | undefined = undefined;
  /** Key time since which `raise` holds, or since which the end of an active alarm holds. */
  holdsMs: number | undefined = undefined;
  /** The length of the running wait, if an expression gives it. */
  waitMs: number | undefined = undefined;
  /** The beginning of the silence. */
  heardMs: number | undefined = undefined;
  /** When the alarm was last announced, or when `everyMs` last let an output pass. */
  toldMs: number | undefined = undefined;
  /** The time from which the escalations of the alarm count. Without it they count from `alarm.raisedMs`, which does not follow the clock of a new owner. */
  unseenMs: number | undefined = undefined;
  /** Counts the outputs whose time does not make their id unique. */
  serial: number | undefined = undefined;
  /** In the order of their ends. */
  windows: OpenWindow[] = noWindows.slice();
  /** In the order of their times, and never empty. */
  held: HeldEvent[] | undefined = undefined;
  /** The sum of their bytes. */
  heldBytes: number = 0;
  lateRun: LateRun | undefined = undefined;
  /** The alarm has judged an empty window since the last full one. */
  isQuiet: boolean = false;
  /** Three numbers for each `delta` aggregate, see `toIncreases`. */
  readings: (number | undefined)[] | undefined = undefined;
  /** Key times of the last events for which `raise` was true. */
  hits: number[] | undefined = undefined;
  previous: unknown = undefined;
  published: unknown = undefined;
  /** The last event of a window. */
  event: RuleMessage | undefined = undefined;
  /** What the alarm judged last. A timer hands it to the actions. */
  cause: RuleMessage | undefined = undefined;
  alarm: Alarm | undefined = undefined;
  /** Active alarms that a merge or a change of the rule has ended. Their end is not announced yet. */
  ended: Alarm[] | undefined = undefined;

  constructor(key: string) {
    this.key = key;
  }

  /** True if it holds more than numbers. */
  get hasValues(): boolean {
    if (this.previous !== undefined || this.published !== undefined || this.isQuiet) return true;
    if ((this.held ?? this.lateRun ?? this.unseenMs) !== undefined) return true;
    return (this.readings ?? this.hits ?? this.event ?? this.cause ?? this.alarm ?? this.ended) !== undefined;
  }

  /** True if it holds something that version 1 of the record does not know. */
  get hasEventOrder(): boolean {
    return this.isQuiet || (this.held ?? this.lateRun ?? this.unseenMs ?? this.reading ?? this.waitMs) !== undefined;
  }

  /** True if it says no more than a key that was never seen. */
  get isBlank(): boolean {
    const number = this.wakeMs ?? this.closedMs ?? this.eventMs ?? this.toldMs ?? this.serial;
    return number === undefined && !this.hasValues && this.reading?.[2] !== true;
  }

  /** True if it has a record only for its `reading`. */
  get hasOnlyReading(): boolean {
    return this.reading?.[2] === true && Object.assign(new KeyState(this.key), this, { reading: undefined }).isBlank;
  }

  /** True if the key may be forgotten. */
  get isIdle(): boolean {
    return this.wakeMs === undefined && this.alarm?.active !== true;
  }
}

/** Most bytes of one value that a key remembers. */
export const valueBytesMax = 16_384;

/** About the bytes of a value; it stops counting above the limit. `Infinity` for what a record cannot hold. */
export function weigh(value: unknown): number {
  const depth = dataDepthMax / 2;
  return isData(value, depth) || isData(toOwnData(value), depth) ? weighData(value, valueBytesMax) : Infinity;
}

function weighData(value: unknown, leftBytes: number): number {
  if (typeof value === 'string') return value.length + 2;
  if (typeof value !== 'object' || value === null) return 8;
  if (ArrayBuffer.isView(value)) return value.byteLength;
  let bytes = 2;
  // `isMap` and `isSet` are slow when they say no.
  const isList = Array.isArray(value) || (Symbol.iterator in value && (isMap(value) || isSet(value)));
  if (!isList) for (const name of Object.keys(value)) bytes += name.length;
  for (const item of isList ? value : Object.values(value)) {
    bytes += weighData(item, leftBytes - bytes);
    if (bytes > leftBytes) break;
  }
  return bytes;
}

/** A message as a key remembers it. A large value is left out, because the event must count all the same. */
export function toKept(message: RuleMessage): RuleMessage {
  return weigh(message.value) > valueBytesMax ? { ...message, value: null } : message;
}
