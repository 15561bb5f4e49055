import type { UsageMeter } from '../../../cluster/access/usage-meter.ts';
import { readField } from '../../../base/errors.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { usageOf } from '../../../host/node-usage.ts';
import { addFigures, createRow, figureNames, type Figures, toDay, usageDaysMax, type UsageRow } from './usage-days.ts';

const table = 'tenant-usage-1';

/**
 * The usage that this node has counted for each tenant and day, for `scalebus tenant usage`. It is held in memory and
 * in the state store on disk, and is not replicated. A *meter* counts the live traffic of one tenant, and reading it
 * moves those counts into the row of the current day. `UsageRecorder` calls `save` every minute.
 */
export class UsageLedger {
  readonly #host: FeatureHost;
  readonly #errorLog: WarningLog;
  /** Rows by tenant, and then by day. */
  readonly #rows = new Map<string, Map<string, UsageRow>>();
  /** Changes that are not stored yet, by storage key. `undefined` marks a deletion. */
  readonly #unwritten = new Map<string, UsageRow | undefined>();
  /** The day of the last `save`. All usage until the next `save` is attributed to it. */
  #day: string;

  constructor(host: FeatureHost) {
    const { clock, logger } = host.parts;
    this.#host = host;
    this.#errorLog = new WarningLog(clock, logger);
    this.#day = toDay(clock.wallMs());
    for (const [key, bytes] of host.storage?.state.table(table).entries() ?? []) this.#load(key, bytes);
    this.#dropOldDays();
  }

  /** Returns the up-to-date rows of one tenant, or of all. */
  read(tenant?: string): readonly UsageRow[] {
    const tenants = tenant === undefined ? [...new Set([...this.#rows.keys(), ...this.#meters.keys()])] : [tenant];
    return tenants.flatMap((name) => {
      this.#readMeter(name);
      return Array.from(this.#rows.get(name)?.values() ?? []);
    });
  }

  /** Adds figures to a day, by default the current one. A day without usage gets no row. */
  add(tenant: string, figures: Figures, day: string = this.#day): void {
    if (!figureNames.some((name) => (figures[name] ?? 0) > 0)) return;
    const row = addFigures(this.#rows.get(tenant)?.get(day) ?? createRow(tenant, day), figures);
    this.#setRow(row);
    this.#unwritten.set(toKey(row), row);
  }

  /** Deletes a row. Resolves when the deletion is on disk. */
  async remove(row: UsageRow): Promise<void> {
    const { storage } = this.#host;
    storage?.state.table(table).delete(toKey(row));
    this.#drop(row);
    await storage?.state.stored();
  }

  /** Reads all meters, and stores the changed rows. Never throws: the next call retries a failed write. */
  save(): void {
    const { storage, parts } = this.#host;
    for (const tenant of this.#meters.keys()) this.#readMeter(tenant);
    const previousDay = this.#day;
    this.#day = toDay(parts.clock.wallMs());
    if (this.#day !== previousDay) this.#dropOldDays();
    if (this.#unwritten.size === 0) return;
    const changes = Array.from(this.#unwritten, ([key, row]) =>
      row === undefined ? { table, key } : { table, key, value: textToBytes(JSON.stringify(row, [...figureNames])) },
    );
    try {
      // `exempt` writes are accepted even when the store is full.
      storage?.state.write(changes, 'exempt');
      this.#unwritten.clear();
    } catch (error) {
      this.#errorLog.warn('the usage of tenants was not stored, so a restart would lose it: check the disk', '', {
        error,
      });
    }
  }

  get #meters(): ReadonlyMap<string, UsageMeter> {
    return usageOf(this.#host).meters;
  }

  #readMeter(tenant: string): void {
    this.add(tenant, this.#meters.get(tenant)?.take() ?? {});
  }

  #setRow(row: UsageRow): void {
    this.#rows.set(row.tenant, (this.#rows.get(row.tenant) ?? new Map<string, UsageRow>()).set(row.day, row));
  }

  #drop(row: UsageRow): void {
    const days = this.#rows.get(row.tenant);
    days?.delete(row.day);
    if (days?.size === 0) this.#rows.delete(row.tenant);
    this.#unwritten.set(toKey(row), undefined);
  }

  /**
   * Limits each tenant to its newest `usageDaysMax` rows. It counts rows instead of comparing their age, because
   * otherwise a clock that jumps far ahead would delete them all.
   */
  #dropOldDays(): void {
    for (const days of this.#rows.values()) {
      if (days.size <= usageDaysMax) continue;
      const rows = [...days.values()].toSorted((left, right) => (left.day < right.day ? -1 : 1));
      for (const row of rows.slice(0, -usageDaysMax)) this.#drop(row);
    }
  }

  #load(key: string, bytes: Uint8Array): void {
    const [tenant = '', day = ''] = key.split('/');
    try {
      const stored: unknown = JSON.parse(bytesToText(bytes));
      const figures = figureNames.map((name) => [name, Number(readField(stored, name) ?? 0)] as const);
      if (figures.some(([, value]) => !Number.isFinite(value))) throw new TypeError('a figure is not a number');
      this.#setRow(addFigures(createRow(tenant, day), Object.fromEntries(figures)));
    } catch (error) {
      this.#errorLog.warn('a stored day of usage cannot be read, and is left out: check the disk', '', { key, error });
    }
  }
}

/** Returns the node's single ledger. */
export const ledgerOf = perNode('usage of tenants', (host) => new UsageLedger(host));

function toKey({ tenant, day }: UsageRow): string {
  return `${tenant}/${day}`;
}
