import { readField } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import type { StateStore } from '../../io/storage/state-store.js';
import { type Figure, figureNames, type FleetFigures } from './fleet-figures.js';

/** The time between two entries. */
export const minuteMs = 60_000;
const minutesMax = 1440;
const table = 'fleet-day-1';

/** The last 24 hours, as one list for each figure. */
export interface DayColumns {
  /** The time of the last value of each list. */
  readonly endMs: number;
  /** 1,440 values, one minute apart. `null` is a gap. */
  readonly columns: { readonly [Name in Figure]?: readonly (number | null)[] };
}

/** The figures of the last 24 hours. Each minute of the day has one place, in memory and in the data folder. */
export class FleetDay {
  readonly #store: StateStore | undefined;
  readonly #logger: Logger;
  readonly #minutes = new Map<number, FleetFigures>();
  readonly #unstored = new Set<FleetFigures>();

  constructor(store: StateStore | undefined, logger: Logger) {
    this.#store = store;
    this.#logger = logger;
    for (const [key, bytes] of store?.table(table).entries() ?? []) {
      try {
        const figures = toFigures(JSON.parse(bytesToText(bytes)));
        this.#minutes.set(placeOf(figures), figures);
      } catch (error) {
        logger.debug('a stored minute of the fleet cannot be read', { key, error });
      }
    }
  }

  /** Adds a minute, unless the same one is known with as many figures. */
  add(figures: FleetFigures): void {
    const known = this.#minutes.get(placeOf(figures));
    if (known?.atMs === figures.atMs && Object.keys(known).length >= Object.keys(figures).length) return;
    if (known !== undefined) this.#unstored.delete(known);
    this.#minutes.set(placeOf(figures), figures);
    if (this.#store !== undefined) this.#unstored.add(figures);
  }

  /** The minutes of the 24 hours before `wallMs`, the oldest first. */
  list(wallMs: number): readonly FleetFigures[] {
    return [...this.#minutes.values()]
      .filter((figures) => isOfDay(figures, wallMs))
      .toSorted((left, right) => left.atMs - right.atMs);
  }

  /** Writes the new minutes. After a failure they wait for the next call. */
  store(): void {
    if (this.#unstored.size === 0) return;
    const changes = Array.from(this.#unstored, (figures) => ({
      table,
      key: String(placeOf(figures)),
      value: textToBytes(JSON.stringify(figures)),
    }));
    try {
      this.#store?.write(changes);
      this.#unstored.clear();
    } catch (error) {
      // The store tells the operator about its disk.
      this.#logger.debug('the figures of the fleet were not stored', { error });
    }
  }
}

/** Says whether a minute belongs to the last 24 hours. A clock that was wrong leaves minutes in the future. */
export function isOfDay({ atMs }: FleetFigures, wallMs: number): boolean {
  return atMs > wallMs - (minutesMax - 0.5) * minuteMs && atMs < wallMs + minuteMs / 2;
}

/** Turns minutes, the oldest first, into lists that end now. The entry of the present minute may still be on its way. */
export function toColumns(minutes: readonly FleetFigures[], names: readonly Figure[], wallMs: number): DayColumns {
  const endMs = Math.max(minutes.at(-1)?.atMs ?? 0, (Math.floor(wallMs / minuteMs) - 1) * minuteMs);
  const byTime = new Map(minutes.map((one) => [one.atMs, one]));
  const rows = Array.from({ length: minutesMax }, (_, place) =>
    byTime.get(endMs - (minutesMax - 1 - place) * minuteMs),
  );
  return { endMs, columns: Object.fromEntries(names.map((name) => [name, rows.map((row) => row?.[name] ?? null)])) };
}

function placeOf({ atMs }: FleetFigures): number {
  return Math.floor(atMs / minuteMs) % minutesMax;
}

function toFigures(stored: unknown): FleetFigures {
  const known = figureNames.map((name) => [name, readField(stored, name)] as const);
  return {
    atMs: Number(readField(stored, 'atMs')),
    ...Object.fromEntries(known.filter(([, value]) => typeof value === 'number')),
  };
}
