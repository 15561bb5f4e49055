import type { Random } from '../../../base/random.js';
import type { SimDisk } from '../../sim-disk.js';

/** Faults of a disk that last until their repair, while its process goes on. */
export const diskOutages = ['full', 'hanging', 'noFiles'] as const;

/** One of `diskOutages`. */
export type DiskOutage = (typeof diskOutages)[number];

/** Fills a disk, lets it hang or takes all open files from its process, and returns the repair. A full disk may still have space for a few writes. */
export function beginDiskOutage(disk: SimDisk, outage: DiskOutage, random: Random): () => void {
  if (outage === 'hanging') return disk.hang();
  const { faults, names } = disk;
  if (outage === 'noFiles') {
    faults.lacksOpenFiles = true;
    return () => void (faults.lacksOpenFiles = false);
  }
  const { totalBytes } = faults;
  faults.totalBytes = names.usedBytes + random.below(2) * random.below(2000);
  return () => {
    faults.totalBytes = totalBytes;
  };
}
