import { readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import { type Figure, figureNames, type FleetFigures } from './fleet-figures.ts';

/** The time between two entries. */
export const minuteMs = 60_000;
const minutesPerDay = 1440;
const table = 'fleet-day-1';

/** The last 24 hours, as one list for each figure. */
export interface DayColumns {
  /** The time of the last value of each list. */
  readonly endMs: number;
  /** 1,440 values, one minute apart. `null` is a gap. */
  readonly columns: { readonly [Name in Figure]?: readonly (number | null)[] };
}

/**
 * The last 24 hours of the fleet's figures, which are cluster-wide totals such as connected devices and active alarms.
 * `FleetRecord` adds one entry per minute, and the console draws its charts from them. This is a ring buffer with one
 * slot for each minute of the day, held in memory and stored in the data directory.
 */
export class FleetDay {
  readonly #store: StateStore | undefined;
  readonly #logger: Logger;
  /** The entries, by minute of the day. An entry may be older than 24 hours. */
  readonly #entries = new Map<number, FleetFigures>();
  readonly #unstored = new Set<FleetFigures>();

  constructor(store: StateStore | undefined, logger: Logger) {
    this.#store = store;
    this.#logger = logger;
    for (const [key, bytes] of store?.table(table).entries() ?? []) {
      try {
        const figures = toFigures(JSON.parse(bytesToText(bytes)));
        this.#entries.set(minuteOfDay(figures), figures);
      } catch (error) {
        logger.debug('a stored minute of the fleet cannot be read', { key, error });
      }
    }
  }

  /** Adds an entry, unless there is already one for the same time with at least as many figures. */
  add(figures: FleetFigures): void {
    const existing = this.#entries.get(minuteOfDay(figures));
    if (existing?.atMs === figures.atMs && Object.keys(existing).length >= Object.keys(figures).length) return;
    if (existing !== undefined) this.#unstored.delete(existing);
    this.#entries.set(minuteOfDay(figures), figures);
    if (this.#store !== undefined) this.#unstored.add(figures);
  }

  /** Returns the entries of the 24 hours before `wallMs`, oldest first. */
  list(wallMs: number): readonly FleetFigures[] {
    return [...this.#entries.values()]
      .filter((figures) => isWithinLastDay(figures, wallMs))
      .toSorted((left, right) => left.atMs - right.atMs);
  }

  /** Stores the new entries. After a failure, the next call retries them. */
  store(): void {
    if (this.#unstored.size === 0) return;
    const changes = Array.from(this.#unstored, (figures) => ({
      table,
      key: String(minuteOfDay(figures)),
      value: textToBytes(JSON.stringify(figures)),
    }));
    try {
      this.#store?.write(changes);
      this.#unstored.clear();
    } catch (error) {
      // The store itself reports disk failures to the operator.
      this.#logger.debug('the figures of the fleet were not stored', { error });
    }
  }
}

/** Checks whether an entry is within the last 24 hours. A clock that was wrong can leave entries in the future. */
export function isWithinLastDay({ atMs }: FleetFigures, wallMs: number): boolean {
  return atMs > wallMs - (minutesPerDay - 0.5) * minuteMs && atMs < wallMs + minuteMs / 2;
}

/**
 * Converts entries, oldest first, into one column for each figure. The current minute may not be recorded yet, so the
 * columns end with the previous minute unless a newer entry exists.
 */
export function toColumns(entries: readonly FleetFigures[], names: readonly Figure[], wallMs: number): DayColumns {
  const endMs = Math.max(entries.at(-1)?.atMs ?? 0, (Math.floor(wallMs / minuteMs) - 1) * minuteMs);
  const byTime = new Map(entries.map((one) => [one.atMs, one]));
  const rows = Array.from({ length: minutesPerDay }, (_, index) =>
    byTime.get(endMs - (minutesPerDay - 1 - index) * minuteMs),
  );
  return { endMs, columns: Object.fromEntries(names.map((name) => [name, rows.map((row) => row?.[name] ?? null)])) };
}

function minuteOfDay({ atMs }: FleetFigures): number {
  return Math.floor(atMs / minuteMs) % minutesPerDay;
}

function toFigures(stored: unknown): FleetFigures {
  const entries = figureNames.map((name) => [name, readField(stored, name)] as const);
  return {
    atMs: Number(readField(stored, 'atMs')),
    ...Object.fromEntries(entries.filter(([, value]) => typeof value === 'number')),
  };
}
