import type { SimCluster } from '../../src/testing/sim-cluster.ts';

/** Shrinks the disk of a machine until it counts as full, and only its reserve is free. */
export function fillDisk(cluster: SimCluster, name: string): void {
  const { faults, names } = cluster.disk(name);
  faults.totalBytes = Math.ceil(names.usedBytes / 0.985);
}
