/** The engine rsocket-js as one side of a link, and as both. */
import { addressToText } from '../../../src/base/address.ts';
import { createOwnEngine, type EngineFactory } from '../../../src/cluster/link/link-engine.ts';
import { rsocketJsEngines } from '../../../src/cluster/link/rsocket-js-engine.ts';
import { loadRsocketJs } from '../../../src/cluster/link/rsocket-js-module.ts';
import { checkLinks } from '../../testing/conformance/links.ts';
import { introduce } from '../../cluster/link/link-world.ts';
import { startNode } from './link-node.ts';
import { realWaiter } from './link-waiter.ts';

const encrypted = 'rsocket-js calling rsocket-js, encrypted with a key';
const noFragments = 'it sends nothing in fragments';

/** What 0.0.27 cannot do as a server. */
const cannotServe: Readonly<Record<string, string>> = {
  'carries more than a frame can hold': noFragments,
};
/** What it cannot do as a client. */
const cannotAsk: Readonly<Record<string, string>> = {
  'lets a short call pass a long one': noFragments,
};

describe('links with the engine rsocket-js 0.0.27', () => {
  let js: EngineFactory = createOwnEngine;

  before(async () => {
    js = rsocketJsEngines(await loadRsocketJs());
  });

  const pairs = [
    ['rsocket-js calling ours', () => [js, createOwnEngine], cannotAsk],
    ['ours calling rsocket-js', () => [createOwnEngine, js], cannotServe],
    ['rsocket-js calling rsocket-js', () => [js, js], { ...cannotAsk, ...cannotServe }],
    [encrypted, () => [js, js], { ...cannotAsk, ...cannotServe }],
  ] as const;
  for (const [name, engines, cannot] of pairs) {
    checkLinks({ describe, it }, name, async () => {
      const keys = name === encrypted ? [new Uint8Array(32).fill(7)] : [];
      const options = { keys, engine: { streamsMax: 20 }, redialMinMs: 10, dialYieldMs: 50 };
      const [leftEngine = createOwnEngine, rightEngine = createOwnEngine] = engines();
      const left = await startNode('left', { options, createEngine: leftEngine });
      const right = await startNode('right', { options, createEngine: rightEngine });
      introduce(left.node, right.node);
      return {
        ...realWaiter(25_000),
        left: left.node.links,
        right: right.node.links,
        rightAddress: addressToText(right.node.address),
        breakLink: () => {
          for (const { node } of [left, right]) for (const connection of node.connections.dialed) connection.destroy();
        },
        streamsMax: 20,
        cannot,
        stop: async () => {
          await left.stop();
          await right.stop();
        },
      };
    });
  }
});
