/**
 * Combines changes into one write to the external database of a history. All changes reach that database as messages in
 * the queue of a bridge. A row is either a reading (one value of a device's property) or an entry (an event, command,
 * connect or alarm).
 */
import type { HistoryEntry } from '../api.ts';
import type { EventRows } from '../intake/history-intake.ts';
import type { Changes, Reading } from './history-database.ts';

/** The effect of one queue message: rows to write, or a device to remove. */
export type Change = EventRows | { readonly removed: string };

/** Drops the rows of each device that a later change in the list removes. */
export function withoutRemovedRows(changes: readonly Change[]): Change[] {
  const removed = new Set<string>();
  const shouldKeep = ({ device }: { readonly device: string }): boolean => !removed.has(device);
  const reversed = changes.toReversed().map((change): Change => {
    if ('removed' in change) removed.add(change.removed);
    if ('removed' in change || removed.size === 0) return change;
    return { points: change.points.filter(shouldKeep), entries: change.entries.filter(shouldKeep) };
  });
  return reversed.toReversed();
}

/** Returns the devices that a change removes or has rows for. */
export function devicesOf(change: Change): string[] {
  return 'removed' in change ? [change.removed] : [...change.points, ...change.entries].map(({ device }) => device);
}

/**
 * Merges the rows of changes, so that the last row with each key wins. Given a key twice in one statement, a database
 * either fails or does not define which row wins.
 */
export function joinChanges(changes: readonly Change[]): Changes {
  const readings = new Map<string, Map<string, Reading>>();
  const entries = new Map<string, Map<string, HistoryEntry>>();
  for (const change of changes) {
    if ('removed' in change) continue;
    for (const { device, timeMs, properties } of change.points) {
      const deviceRows = rowsOf(readings, device);
      for (const [property, value] of Object.entries(properties)) {
        deviceRows.set(`${timeMs} ${property}`, { device, property, timeMs, value });
      }
    }
    for (const entry of change.entries) rowsOf(entries, entry.device).set(entryToKey(entry), entry);
  }
  return { readings: flatten(readings), entries: flatten(entries) };
}

/** Returns the deduplication key of an entry. Entries with the same key are duplicates. */
export function entryToKey({ device, timeMs, kind, name, value }: HistoryEntry): string {
  return JSON.stringify([timeMs, device, kind, name, value]);
}

function rowsOf<Item>(all: Map<string, Map<string, Item>>, device: string): Map<string, Item> {
  const rows = all.get(device) ?? new Map<string, Item>();
  all.set(device, rows);
  return rows;
}

function flatten<Item>(all: ReadonlyMap<string, ReadonlyMap<string, Item>>): Item[] {
  return [...all.values()].flatMap((rows) => Array.from(rows.values()));
}
