/** Faults that a node of the fault tests gives itself, below the package: a namespace has no wall clock of its own, and a disk in memory no delay. */
import { type FileHandle, open } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';

/** What is left out is healthy. */
export interface Sickness {
  readonly clockAheadMs?: number;
  /** Each sync of a file or folder takes so much longer. */
  readonly syncDelayMs?: number;
}

/** The right time, for the workloads. */
export const readTrueMs = Date.now.bind(Date);

/** Returns the function that sets the sickness of this process. */
export async function prepareSickness(): Promise<(sickness: Sickness) => void> {
  let present: Sickness = {};
  // A bound function looks like that of the system, so the node does not take it for the fake of a test.
  Date.now = ((now: () => number) => now() + (present.clockAheadMs ?? 0)).bind(undefined, readTrueMs);
  const file = await open(process.execPath);
  const files = Object.getPrototypeOf(file) as Record<'sync' | 'datasync', (this: FileHandle) => Promise<void>>;
  await file.close();
  for (const name of ['sync', 'datasync'] as const) {
    const sync = files[name];
    files[name] = async function syncSlowly() {
      await sync.call(this);
      if (present.syncDelayMs !== undefined) await pause(present.syncDelayMs);
    };
  }
  return (sickness) => void (present = sickness);
}
