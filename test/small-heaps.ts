import type { ClusterNode, NodeOptions } from '../src/index.ts';
import { SimCluster } from '../src/testing/sim-cluster.ts';

/** Starts simulated nodes that count as if their heaps had this size, and are otherwise empty. */
export async function startSmallHeaps(
  limitBytes: number,
  names: readonly string[],
  options: NodeOptions = {},
): Promise<{ readonly cluster: SimCluster; readonly nodes: readonly ClusterNode[] }> {
  const cluster = new SimCluster(1, names);
  cluster.readHeap = () => ({ liveBytes: 0, limitBytes });
  return { cluster, nodes: await cluster.startAll(options) };
}
