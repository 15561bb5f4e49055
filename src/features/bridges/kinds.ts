import type { RuleFunctions } from '../../expression/api.js';
import type { BridgeFile, BridgeSource } from './file/read-bridge.js';
import { ClusterError } from '../../core/errors.js';
import { selectsNodes } from '../../state/resources/api/open-document.js';
import { copiesOf } from '../../host/copies.js';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import type { FeatureHost, KindContext } from '../../host/feature.js';
import { loadBridges } from './load-bridges.js';
import { findSpelling } from '../../config/similar-names.js';
import { NodeClock } from '../../io/nodejs/node-clock.js';
import { bridgeResource } from './options.js';

const oneCopyText =
  'nodes: its queue has one copy, so reports wait while that node is away, and are lost with its disk; replace this field by queue: { copies: 3 } and whenSplit: one';

/** The kind `bridge`. Deleting the document keeps the queue. */
export function createKinds(host: FeatureHost, { exists }: KindContext): Record<string, ResourceKind> {
  const load = (): ReturnType<typeof loadBridges> => loadBridges(host);
  const read = async (document: ResourceDocument): Promise<BridgeFile> => {
    const running = await load();
    return readDocument(document, (source) => running.read(source, true));
  };
  const run = async (document: ResourceDocument): Promise<void> => (await load()).run(await read(document));
  const bridge: ResourceKind = {
    // Before the rules that send to it.
    stage: 'storage',
    check: async (document) => void (await read(document)),
    start: async (document) => {
      let newest = document;
      await run(document);
      const bridges = await load();
      // The node stops its bridges itself, after all that may publish.
      return {
        update: async (next) => {
          await run(next);
          newest = next;
        },
        note: () => (copiesOf(host) !== undefined && selectsNodes(newest) ? oneCopyText : undefined),
        trouble: () => {
          const words = bridges.findTrouble(document.name);
          return words === undefined ? undefined : `it cannot write, and its queue goes on filling: ${words}`;
        },
        stop: async (reason) => {
          const { name } = document;
          if (reason === 'removed') await (await load()).end(name, exists(`bridge/${name}`) ? 'moved' : 'deleted');
          else if (reason === 'replaced') await (await load()).stop(name);
        },
      };
    },
  };
  return { bridge };
}

async function readDocument(
  document: ResourceDocument,
  read: (source: BridgeSource) => Promise<BridgeFile>,
): Promise<BridgeFile> {
  if (!selectsNodes(document)) return read(document);
  // Other nodes would choose one of the selected nodes for each event, which breaks the order.
  const intake = findSpelling('intake', Object.keys(document.fields)) ?? 'intake';
  const file = await read({ ...document, fields: { [intake]: 'oldest', ...document.fields } });
  const { copies = 1, strict = false } = file.queue;
  // The switch `copies` must not add any.
  if (copies === 1 && !strict) return { ...file, queue: { ...file.queue, copies, strict } };
  throw new ClusterError(
    'invalid-options',
    'nodes: a queue with two copies or more can move to any node with a data folder, so remove this field',
  );
}

async function readAlone(source: BridgeSource, functions: RuleFunctions): Promise<BridgeFile> {
  const { readBridge } = await import('./file/read-bridge.js');
  const { bridgeEnds } = await import('./bridge-ends.js');
  const { createFileTools } = await import('./file-tools.js');
  return readBridge(source, new Map(Object.entries(bridgeEnds)), createFileTools(new NodeClock(), functions, true));
}

/** What is known about the kind `bridge` without a node. It knows only the built-in ends, and needs their client libraries. */
export const documentKinds: Record<string, DocumentKind> = {
  bridge: {
    fields: bridgeResource,
    check: async (document, { functions = {} }: { readonly functions?: RuleFunctions } = {}) =>
      void (await readDocument(document, (source) => readAlone(source, functions))),
  },
};
