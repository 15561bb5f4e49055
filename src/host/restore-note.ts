/**
 * The note that restoring a backup leaves in a data directory. The restored cluster gets its own label (cluster name),
 * and nodes with different labels ignore each other. The note enforces that label, so that restored nodes cannot join
 * the original cluster.
 */
import { ClusterError } from '../base/errors.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import type { StateStore } from '../io/storage/state-store.ts';

const table = 'restored-1';

/**
 * Binds a data directory to the label of a restored cluster, even if the store is full (`exempt`). `recordedMs` is the
 * time up to which the backup has the events of all streams, or 0 if that is unknown.
 */
export function writeRestoreNote(state: StateStore, label: string, recordedMs = 0): void {
  const rows = Object.entries({ label, recordedMs: String(recordedMs) });
  state.write(
    rows.map(([key, text]) => ({ table, key, value: textToBytes(text) })),
    'exempt',
  );
}

/**
 * Throws `invalid-options` if a restored data directory has a different label. The label is not simply taken from the
 * directory, because nodes that join later need the option too.
 */
export function checkRestoredLabel(state: StateStore | undefined, configuredLabel: string): void {
  const stored = state?.table(table).get('label');
  const label = stored === undefined ? configuredLabel : bytesToText(stored);
  if (label === configuredLabel) return;
  const text = `this data directory is a restored copy, which must not join its original: give all its nodes the option label: ${label}`;
  throw new ClusterError('invalid-options', text);
}

/** The time before which a restore has caused no gap in any stream; 0 if it is unknown. */
export function readRestoredMs(state: StateStore): number {
  const stored = state.table(table).get('recordedMs');
  return stored === undefined ? 0 : Number(bytesToText(stored));
}
