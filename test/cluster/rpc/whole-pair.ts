import { must } from '../../../src/base/assert.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { type RunningParts, startParts, stopParts } from '../../../src/node/assemble.ts';
import type { NodeEnvironment } from '../../../src/host/environment.ts';
import { createOptionSources } from '../../../src/node/node-environment.ts';
import { type NodeOptions, resolveNodeOptions } from '../../../src/node/options/node-options.ts';
import type { RpcFixture } from '../../testing/conformance/rpc-fixture.ts';
import type { Waiter } from '../../../src/testing/conformance/suite.ts';
import { TappedConnections } from '../link/link-world.ts';

/** One of two nodes: its options and its environment. */
export interface WholeNode {
  readonly options: NodeOptions & { readonly name: string };
  readonly environment: NodeEnvironment;
}

/** Two nodes as `createNode` assembles them, joined, for the suite of calls. */
export async function startWholePair(waiter: Waiter, first: WholeNode, second: WholeNode): Promise<RpcFixture> {
  const one = await start(waiter, first);
  const address = must(one.parts.address, 'an address to join by');
  const two = await start(waiter, { ...second, options: { seeds: [address], ...second.options } });
  const parts = [one.parts, two.parts];
  const isLinked = (): boolean => parts.every(({ links }) => links.links().length === 1);
  await waiter.until(isLinked);
  return {
    ...waiter,
    one: one.parts.rpc,
    two: two.parts.rpc,
    oneName: first.options.name,
    twoName: second.options.name,
    drop: () => {
      for (const { connections } of [one, two]) for (const connection of connections.dialed) connection.destroy();
    },
    streamCount: () => one.parts.links.streamCount(['rpc']) + two.parts.links.streamCount(['rpc']),
    stop: async () => {
      await waiter.settle(Promise.all(parts.map((each) => stopParts(each, 0, silentLogger))).then(() => undefined));
    },
  };
}

async function start(
  waiter: Waiter,
  { options, environment }: WholeNode,
): Promise<{ readonly parts: RunningParts; readonly connections: TappedConnections }> {
  const connections = new TappedConnections(environment.connections);
  const resolved = resolveNodeOptions({ port: 0, seeds: [], ...options }, createOptionSources());
  const parts = await waiter.settle(startParts({ ...environment, connections }, resolved));
  return { parts, connections };
}
