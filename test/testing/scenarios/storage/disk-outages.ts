import type { Random } from '../../../../src/base/random.ts';
import type { SimDisk } from '../../../../src/testing/sim-disk.ts';

/** Disk faults that last until they are repaired, while the process keeps running. */
export const diskOutages = ['full', 'hanging', 'noFiles'] as const;

export type DiskOutage = (typeof diskOutages)[number];

/**
 * Fills a disk, makes it hang, or exhausts the file descriptors of its process. Returns a function that repairs it. A
 * full disk may still have space for a few writes.
 */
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
