import type { ClusterNode } from '../cluster-node.ts';
import { mergeMetricLines, readMetricLines } from '../../io/metrics/metrics-page.ts';
import { invokeOnNode, operationsContract } from '../../host/operations-service/operations-contract.ts';
import { textToBytes } from '../../base/text.ts';
import { ProcessMetrics } from '../../io/metrics/process-metrics.ts';

/**
 * Returns the metrics of all processes that share this node's HTTP port, each with the label `process`. A process that
 * does not respond is omitted.
 */
export async function readGroupMetrics(localNode: ClusterNode): Promise<Uint8Array> {
  const { name, rpc, parts } = localNode;
  const instances = rpc.instances(operationsContract.name);
  // Nodes that `runProcesses` started have the tags `process.group` and `process`. Any other node reports only its own
  // metrics.
  const group = instances.find(({ node }) => node === name)?.tags['process.group'];
  // The metrics are not the built-in kind: the application supplied its own, or the node comes from a second copy of
  // this package.
  if (group === undefined && !(parts.metrics instanceof ProcessMetrics)) return textToBytes(localNode.metricsText());
  if (group === undefined) return mergeMetricLines(parts.clock, await readMetricLines(parts, { processes: 1 }));
  const members = instances.filter(({ tags }) => tags['process.group'] === group);
  const results = await Promise.allSettled(
    members.map(({ node, tags }) =>
      invokeOnNode(rpc, { node, timeoutMs: 3000 }, 'metricLines', {
        process: Number(tags['process']),
        processes: members.length,
      }),
    ),
  );
  return mergeMetricLines(
    parts.clock,
    results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
  );
}
