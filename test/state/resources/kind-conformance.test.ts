import type { ClusterNode } from '../../../src/node/cluster-node.ts';
import { createBrokerKind, createGatewayKind } from '../../../src/features/broker/kinds.ts';
import { createRuleKind } from '../../../src/features/rules/kinds.ts';
import { checkResourceKind } from '../../../src/testing/conformance/resource-kind.ts';
import { Plant } from './plant.ts';

const runner = {
  describe,
  it: (title: string, body: () => Promise<void>): void => void it(title, body).timeout(120_000),
};
const versions = ['first', 'second'] as const;

/** Lets simulated time pass until `close`. Listeners load their modules in real time, so there is no simulated deadline. */
async function startNode(): Promise<{ node: ClusterNode; close: () => Promise<void> }> {
  const plant = await Plant.of({ a: {} });
  const node = plant.node('a');
  const time = plant.until(() => node.state === 'stopped', Number.MAX_SAFE_INTEGER);
  return {
    node,
    close: async () => {
      await Promise.all([node.stop(), time]);
    },
  };
}

checkResourceKind(runner, 'rule', async () => {
  const { node, close } = await startNode();
  const rule = (from: string): string => `{ kind: rule, name: r, from: ${from}, to: /out }`;
  return {
    kind: createRuleKind(node, {}, () => false),
    first: rule('/first'),
    second: rule('/second'),
    wrong: rule('[]'),
    running: async () => versions.find((version) => node.bus.explain(`/${version}`).subscriptions.length > 0),
    close,
  };
});

for (const [name, create] of Object.entries({ 'mqtt-gateway': createGatewayKind, 'mqtt-broker': createBrokerKind })) {
  checkResourceKind(runner, name, async () => {
    const { node, close } = await startNode();
    const listener = (port: string): string => `{ kind: ${name}, name: l, insecure: true, listen: 'a:${port}' }`;
    const dial = async (port: number): Promise<void> =>
      (await node.parts.deviceConnections.dial({ host: 'a', port }, { timeoutMs: 1000 })).destroy();
    return {
      kind: create(node, {}),
      first: listener('1883'),
      second: listener('1884'),
      wrong: listener('x'),
      running: async () => {
        const results = await Promise.allSettled([dial(1883), dial(1884)]);
        return versions[results.findIndex(({ status }) => status === 'fulfilled')];
      },
      close,
    };
  });
}
