import { utf8Length } from '../../../base/text.js';
import type { RolloutDeviceState } from '../api/rollout-states.js';

/** `replaced`: a newer rollout has the device. Unlike `skipped`, that is final. */
export type RowState = Exclude<RolloutDeviceState, 'absent'> | 'replaced';

/** One device of a rollout. Only `DeviceRows.change` writes the fields that are read-only. */
export interface DeviceRow {
  readonly device: string;
  readonly index: number;
  readonly state: RowState;
  /** Counts the retries. It is a part of the id of the order. */
  readonly attempt: number;
  /** The round in which it got its order; 0 without one. */
  readonly round: number;
  readonly orderedMs: number;
  /** From `orderedMs` to the last repetition of the order. */
  readonly delayMs: number;
  /** Whether the device has its order. Only `yes` is stored, so a new leader takes all others for `maybe`. */
  readonly has: 'no' | 'maybe' | 'yes';
  readonly reason: string | undefined;
  readonly isOnline: boolean;
  /** What the driver does for it now. */
  readonly work: 'look' | 'send' | undefined;
  /** The time of the next look; 0 if none is planned. A waiting device gets no order before it. */
  readonly dueMs: number;
  percent: number | undefined;
  deadlineMs: number;
  /** Since when the device could have told us that it has its order. */
  quietSinceMs: number;
  /** Looks or tries without a result, for the exponential backoff. */
  pauses: number;
  sends: number;
  /** It has come online since the last look began. */
  hasReturned: boolean;
  /** It has connected, or the leader has changed, since it last got its order or asked for a chunk. */
  isInterrupted: boolean;
  /** It waits for the order as an answer, so none is sent. */
  isAsking: boolean;
}

/** See docs/reference/formats.md. */
export type StoredRow = readonly [
  device: string,
  state: RowState,
  attempt?: number,
  round?: number,
  orderedMs?: number,
  hasOrder?: boolean,
  delayMs?: number,
  reason?: string,
];

/** Devices get their turn in the order of their rows, so those that change together are on few pages. */
export const rowsPerPage = 64;

const reasonBytesMax = 100;

/** The bytes of a text in a stored row. */
export function storedBytesOf(text: string): number {
  return utf8Length(JSON.stringify(text)) - 2;
}

/** The part of a text that a row keeps. Devices choose such texts, and all rows together must fit into the registry. */
export function toReason(text: string): string {
  const kept: string[] = [];
  let left = reasonBytesMax;
  for (const mark of text.slice(0, reasonBytesMax).replaceAll(/\p{Cc}/gu, ' ')) {
    if ((left -= storedBytesOf(mark)) < 0) break;
    kept.push(mark);
  }
  return kept.join('');
}

/** Says whether the device has an open order. */
export function isOpen({ state }: DeviceRow): boolean {
  return state === 'ordered' || state === 'downloading' || state === 'installing';
}

/** The state that people see. */
export function shownStateOf({ state, isOnline }: DeviceRow): RolloutDeviceState {
  if (state === 'replaced') return 'skipped';
  return state === 'waiting' && !isOnline ? 'absent' : state;
}

/** The devices of a rollout, with all sets and counts that follow from their rows. So nothing is stored twice. */
export class DeviceRows {
  readonly all: DeviceRow[] = [];
  readonly counts = {
    waiting: 0,
    absent: 0,
    ordered: 0,
    downloading: 0,
    installing: 0,
    done: 0,
    failed: 0,
    skipped: 0,
  };
  readonly open = new Set<DeviceRow>();
  /** Waiting and online, in the order of their turn. */
  readonly ready = new Set<DeviceRow>();
  /** They have no open order, and a look is planned. */
  readonly resting = new Set<DeviceRow>();
  /** Devices that got an order. */
  ordered = 0;
  /** Looks that run, and those of them that may lead to an order. */
  looks = 0;
  candidates = 0;
  readonly #byName = new Map<string, DeviceRow>();
  readonly #rounds = new Map<number, { ordered: number; failed: number }>();
  readonly #changedPages = new Set<number>();

  get pageCount(): number {
    return Math.ceil(this.all.length / rowsPerPage);
  }

  get waiting(): number {
    return this.counts.waiting + this.counts.absent;
  }

  find(device: string): DeviceRow | undefined {
    return this.#byName.get(device);
  }

  countRound(round: number): { readonly ordered: number; readonly failed: number } {
    return this.#rounds.get(round) ?? { ordered: 0, failed: 0 };
  }

  add(device: string): DeviceRow {
    const row = this.restore([device, 'waiting']);
    this.#markChanged(row);
    return row;
  }

  restore(stored: StoredRow): DeviceRow {
    const [device, state, attempt = 0, round = 0, orderedMs = 0, hasOrder = false, delayMs = 0, reason] = stored;
    const row: DeviceRow = {
      device,
      index: this.all.length,
      state,
      attempt,
      round,
      orderedMs,
      delayMs,
      has: hasOrder ? 'yes' : 'maybe',
      reason,
      isOnline: false,
      work: undefined,
      dueMs: 0,
      percent: undefined,
      deadlineMs: 0,
      quietSinceMs: 0,
      pauses: 0,
      sends: 0,
      hasReturned: false,
      isInterrupted: false,
      isAsking: false,
    };
    this.all.push(row);
    this.#byName.set(device, row);
    this.#count(row, 1);
    return row;
  }

  change(row: DeviceRow, changes: Partial<DeviceRow>): void {
    const { state, has } = row;
    this.#count(row, -1);
    Object.assign(row, changes);
    this.#count(row, 1);
    if (row.state !== state || (row.has === 'yes' && has !== 'yes')) this.#markChanged(row);
    keepIn(this.open, row, isOpen(row));
    keepIn(this.resting, row, !isOpen(row) && row.dueMs > 0);
    keepIn(this.ready, row, row.state === 'waiting' && row.isOnline && row.dueMs === 0 && row.work === undefined);
  }

  /** In rising order, so that no stored page follows a missing one. */
  takeChangedPages(): readonly number[] {
    const pages = [...this.#changedPages].toSorted((left, right) => left - right);
    this.#changedPages.clear();
    return pages;
  }

  readPage(page: number): readonly StoredRow[] {
    return this.all.slice(page * rowsPerPage, (page + 1) * rowsPerPage).map(toStoredRow);
  }

  #markChanged({ index }: DeviceRow): void {
    this.#changedPages.add(Math.floor(index / rowsPerPage));
  }

  #count(row: DeviceRow, by: 1 | -1): void {
    this.counts[shownStateOf(row)] += by;
    if (row.work === 'look') this.looks += by;
    if (row.work === 'look' && row.state === 'waiting' && row.isOnline) this.candidates += by;
    if (row.round === 0) return;
    const round = this.#rounds.get(row.round) ?? { ordered: 0, failed: 0 };
    this.#rounds.set(row.round, round);
    this.ordered += by;
    round.ordered += by;
    if (row.state === 'failed') round.failed += by;
  }
}

function keepIn(rows: Set<DeviceRow>, row: DeviceRow, isIn: boolean): void {
  if (isIn) rows.add(row);
  else rows.delete(row);
}

function toStoredRow({ device, state, attempt, round, orderedMs, has, delayMs, reason }: DeviceRow): StoredRow {
  if (reason !== undefined) return [device, state, attempt, round, orderedMs, has === 'yes', delayMs, reason];
  return round === 0 ? [device, state, attempt] : [device, state, attempt, round, orderedMs, has === 'yes', delayMs];
}
