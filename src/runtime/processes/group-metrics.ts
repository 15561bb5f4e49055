import type { ClusterNode } from '../cluster-node.js';
import { operate, operationsContract } from '../operations/operations-contract.js';

/** The metrics of all processes that share the HTTP port of this node, each with the label `process`. A process that does not answer is left out. */
export async function readGroupMetrics(node: ClusterNode): Promise<string> {
  const all = node.rpc.instances(operationsContract.name);
  const group = all.find((one) => one.node === node.name)?.tags['process.group'];
  if (group === undefined) return node.metricsText();
  const texts = await Promise.allSettled(
    all
      .filter(({ tags }) => tags['process.group'] === group)
      .map(
        async ({ node: name, tags }) =>
          [
            Number(tags['process']),
            await operate(node.rpc, { node: name, timeoutMs: 3000 }, 'metrics', undefined),
          ] as const,
      ),
  );
  return mergeMetrics(texts.flatMap((text) => (text.status === 'fulfilled' ? [text.value] : [])));
}

/** Prometheus wants the lines of one metric together, below one description. */
function mergeMetrics(texts: readonly (readonly [process: number, text: string])[]): string {
  const families = new Map<string, string[]>();
  for (const [number, text] of texts) {
    for (const family of text.split(/\n(?=# HELP )/)) {
      const [help = '', type = '', ...samples] = family.trimEnd().split('\n');
      const lines = families.get(type) ?? [help, type];
      families.set(type, lines);
      for (const sample of samples) {
        lines.push(sample.replace(/[{ ]/, (sign) => `{process="${number}"${sign === '{' ? ',' : '} '}`));
      }
    }
  }
  return `${[...families.values()].flat().join('\n')}\n`;
}
