import type { DiskHeadroom } from '../../../../io/storage/disk-watch.js';

/** The free disk space of a node that has one of a history's streams. */
export interface NodeHeadroom extends DiskHeadroom {
  readonly node: string;
}

/**
 * The disk fill level that compaction must stay below. At `short`, other streams drop records, and at `full`, recording
 * stops.
 */
export type Reserve = 'short' | 'full';

/** The disk with the least space above its reserve. */
export interface FullestDisk {
  readonly node: string;
  readonly spareBytes: number;
}

const mebibyte = 1024 * 1024;

/**
 * Returns the disk with the least space, or infinite space if there is none. Ignores disks that are already full. Such
 * a disk rejects each write itself, and only that rejection moves its streams to nodes with space.
 */
export function findFullestDisk(headrooms: readonly NodeHeadroom[], reserve: Reserve): FullestDisk {
  let fullest = { node: '', spareBytes: Infinity };
  for (const { node, untilShortBytes, untilFullBytes } of headrooms) {
    const spareBytes = reserve === 'short' ? untilShortBytes : untilFullBytes;
    if (untilFullBytes >= 0 && spareBytes < fullest.spareBytes) fullest = { node, spareBytes };
  }
  return fullest;
}

/** Describes how much space an operator must free. */
export function describeShortage({ node, spareBytes }: FullestDisk, bytes: number): string {
  const missingMebibytes = Math.ceil((bytes - spareBytes) / mebibyte);
  return `the work waits for ${missingMebibytes} MiB more on the disk of node ${node}, because it leaves space for recording`;
}
