import type { DiskHeadroom } from '../../../../io/storage/disk-watch.ts';

/** The free disk space of a node that has one of a history's streams. */
export interface NodeHeadroom extends DiskHeadroom {
  readonly node: string;
}

/**
 * The disk fill level that compaction must stay below. At `short`, little is left for other streams, and at `full`,
 * recording stops.
 */
export type FillLevel = 'short' | 'full';

/**
 * The disk with the least space left until a fill level. `spareBytes` is negative if it is already above that level.
 */
export interface FullestDisk {
  readonly node: string;
  readonly spareBytes: number;
}

const mebibyte = 1024 * 1024;

/**
 * Returns the disk with the least space left until the fill level, or infinite space if there is none.
 *
 * Disks that are already full are ignored, so that the write is attempted and fails there. Only a failed write makes
 * the cluster move streams to nodes with space, so refusing the work in advance would leave them on the full disk.
 */
export function findFullestDisk(headrooms: readonly NodeHeadroom[], fillLevel: FillLevel): FullestDisk {
  let fullest = { node: '', spareBytes: Infinity };
  for (const { node, untilShortBytes, untilFullBytes } of headrooms) {
    const spareBytes = fillLevel === 'short' ? untilShortBytes : untilFullBytes;
    if (untilFullBytes >= 0 && spareBytes < fullest.spareBytes) fullest = { node, spareBytes };
  }
  return fullest;
}

/** Describes how much space an operator must free. */
export function describeShortage({ node, spareBytes }: FullestDisk, bytes: number): string {
  const missingMebibytes = Math.ceil((bytes - spareBytes) / mebibyte);
  return `the work waits for ${missingMebibytes} MiB more on the disk of node ${node}, because it leaves space for recording`;
}
