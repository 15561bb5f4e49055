/**
 * The per-device state of a firmware rollout, with one row for each device. An order is the message that instructs a
 * device to update, and is open until the update has ended. A check reads the connection state, version and progress of
 * a device. `RolloutMachine` makes the decisions, and its driver does the I/O on the node that leads the rollouts.
 */
import { utf8Length } from '../../../base/text.ts';
import type { RolloutDeviceState } from '../api/rollout-states.ts';

/**
 * The internal state of a row. `replaced` means that a newer rollout has taken over the device. Unlike `skipped`, it is
 * final.
 */
export type RowState = Exclude<RolloutDeviceState, 'absent'> | 'replaced';

/** The state of one device in a rollout. Only `DeviceRows.change` writes the read-only fields. */
export interface DeviceRow {
  readonly device: string;
  readonly index: number;
  readonly state: RowState;
  /** Number of manual retries. It is part of the order id. */
  readonly attempt: number;
  /**
   * The round in which the device got its order, or 0 if it has none. Failures are counted per round, and a new one
   * begins with each wave and when a halted rollout is resumed.
   */
  readonly round: number;
  readonly orderedMs: number;
  /** Time from `orderedMs` to the last resend of the order. */
  readonly resendDelayMs: number;
  /** Whether the device has received its order. Only `yes` is stored, so a new leader treats all others as `maybe`. */
  readonly orderReceived: 'no' | 'maybe' | 'yes';
  readonly reason: string | undefined;
  readonly isOnline: boolean;
  /** The I/O that the driver has in flight for this device: a check (`look`) or an order (`send`). */
  readonly inFlight: 'look' | 'send' | undefined;
  /** Time of the next check, or 0 if none is scheduled. A waiting device gets no order before this time. */
  readonly dueMs: number;
  percent: number | undefined;
  /** Time at which an open order fails unless the device has reported the target version. */
  deadlineMs: number;
  /** Start of the period in which the device could have confirmed its order, but has been silent. */
  quietSinceMs: number;
  /** Number of consecutive checks or attempts without a result, for the exponential backoff. */
  backoffCount: number;
  /** Number of times that the current order was sent. */
  sendCount: number;
  /** True if the device has come online since the last check began. */
  hasReconnected: boolean;
  /**
   * True if the download may have been interrupted: the device has reconnected, or the leader has changed, since the
   * device last received or requested its order, or requested a chunk.
   */
  isInterrupted: boolean;
  /**
   * Some devices request their order instead of waiting for a command. True while such a request is being handled. The
   * order then goes into the reply, and is not also sent as a command.
   */
  isAwaitingReply: boolean;
}

/** The stored form of a row. See docs/reference/formats.md. */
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

/**
 * Rows per registry entry. Devices get their orders roughly in row order, so rows that change together are on few
 * pages.
 */
export const rowsPerPage = 64;

const reasonBytesMax = 100;

/** Size of a string in a stored row, as JSON without the quotes. */
export function storedBytesOf(text: string): number {
  return utf8Length(JSON.stringify(text)) - 2;
}

/**
 * Truncates a failure reason and replaces its control characters. Devices choose these strings, and all rows together
 * must fit into the registry.
 */
export function toReason(text: string): string {
  const characters: string[] = [];
  let bytesLeft = reasonBytesMax;
  for (const character of text.slice(0, reasonBytesMax).replaceAll(/\p{Cc}/gu, ' ')) {
    if ((bytesLeft -= storedBytesOf(character)) < 0) break;
    characters.push(character);
  }
  return characters.join('');
}

/** True if the device has an order that has not ended yet. */
export function isOpen({ state }: DeviceRow): boolean {
  return state === 'ordered' || state === 'downloading' || state === 'installing';
}

/** The state that users see. */
export function shownStateOf({ state, isOnline }: DeviceRow): RolloutDeviceState {
  if (state === 'replaced') return 'skipped';
  return state === 'waiting' && !isOnline ? 'absent' : state;
}

/** The rows of a rollout, with the sets and counts that are derived from them. Only the rows are stored. */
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
  /**
   * Waiting devices that are online and have no check scheduled or running, in the order in which they will be updated.
   */
  readonly ready = new Set<DeviceRow>();
  /** Rows without an open order for which a check is scheduled. */
  readonly scheduled = new Set<DeviceRow>();
  /** Number of devices that have been given an order. */
  ordered = 0;
  /** Number of checks in flight. */
  checksInFlight = 0;
  /** Number of checks in flight that may lead to an order. */
  candidateChecks = 0;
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
      resendDelayMs: delayMs,
      orderReceived: hasOrder ? 'yes' : 'maybe',
      reason,
      isOnline: false,
      inFlight: undefined,
      dueMs: 0,
      percent: undefined,
      deadlineMs: 0,
      quietSinceMs: 0,
      backoffCount: 0,
      sendCount: 0,
      hasReconnected: false,
      isInterrupted: false,
      isAwaitingReply: false,
    };
    this.all.push(row);
    this.#byName.set(device, row);
    this.#updateCounts(row, 1);
    return row;
  }

  change(row: DeviceRow, changes: Partial<DeviceRow>): void {
    const { state, orderReceived: has } = row;
    this.#updateCounts(row, -1);
    Object.assign(row, changes);
    this.#updateCounts(row, 1);
    // A row is stored again only when its state changes, or when the device is first known to have its order. Other
    // stored fields are written along with these changes.
    if (row.state !== state || (row.orderReceived === 'yes' && has !== 'yes')) this.#markChanged(row);
    setMembership(this.open, row, isOpen(row));
    setMembership(this.scheduled, row, !isOpen(row) && row.dueMs > 0);
    setMembership(
      this.ready,
      row,
      row.state === 'waiting' && row.isOnline && row.dueMs === 0 && row.inFlight === undefined,
    );
  }

  /**
   * Returns the numbers of the pages that changed since the last call. They are in ascending order, because rows are
   * identified by their position: if the write is interrupted, the stored pages must have no gap.
   */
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

  #updateCounts(row: DeviceRow, by: 1 | -1): void {
    this.counts[shownStateOf(row)] += by;
    if (row.inFlight === 'look') this.checksInFlight += by;
    if (row.inFlight === 'look' && row.state === 'waiting' && row.isOnline) this.candidateChecks += by;
    // Round 0 means that the device has no order.
    if (row.round === 0) return;
    const round = this.#rounds.get(row.round) ?? { ordered: 0, failed: 0 };
    this.#rounds.set(row.round, round);
    this.ordered += by;
    round.ordered += by;
    if (row.state === 'failed') round.failed += by;
  }
}

function setMembership(rows: Set<DeviceRow>, row: DeviceRow, isIn: boolean): void {
  if (isIn) rows.add(row);
  else rows.delete(row);
}

function toStoredRow({
  device,
  state,
  attempt,
  round,
  orderedMs,
  orderReceived: has,
  resendDelayMs: delayMs,
  reason,
}: DeviceRow): StoredRow {
  if (reason !== undefined) return [device, state, attempt, round, orderedMs, has === 'yes', delayMs, reason];
  return round === 0 ? [device, state, attempt] : [device, state, attempt, round, orderedMs, has === 'yes', delayMs];
}
