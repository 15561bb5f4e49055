import type { RuleFunctions } from '../../expression/api.ts';
import type { BridgeFile, BridgeSource } from './file/read-bridge.ts';
import { selectsNodes } from '../../state/resources/api/open-document.ts';
import { streams } from '../../state/streams/feature.ts';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import type { FeatureHost, KindContext } from '../../host/feature.ts';
import { loadBridges } from './load-bridges.ts';
import { findSpelling } from '../../config/similar-names.ts';
import { NodeClock } from '../../io/nodejs/node-clock.ts';
import { bridgeResource, deliveryFields } from './options.ts';
import { findRetentionLoss } from '../../state/streams/api/retention-loss.ts';
import { fields } from '../../config/kinds.ts';
import { readDocument as readFields } from '../../config/read.ts';
import { withoutUndefined } from '../../base/option-checks.ts';

/**
 * Creates the resource kind `bridge`, which defines how a node checks, tests, starts and stops a bridge whose document
 * was applied to the registry. Deleting a document does not delete its queue.
 */
export function createKinds(host: FeatureHost, { exists }: KindContext): Record<string, ResourceKind> {
  const load = (): ReturnType<typeof loadBridges> => loadBridges(host);
  const read = async (document: ResourceDocument): Promise<BridgeFile> => {
    const running = await load();
    return readDocument(document, (source) => running.read(source, true));
  };
  const run = async (document: ResourceDocument): Promise<void> => (await load()).run(await read(document));
  const bridge: ResourceKind = {
    // Bridges start before the rules that send to them.
    stage: 'storage',
    check: async (document) => {
      await read(document);
    },
    test: async (document) => (await load()).test(await read(document)),
    // Reports whether a new version lowers the retention of the queue, and so may delete queued messages.
    findLoss: ({ before, after }) => {
      if (after === undefined) return undefined;
      const currentQueue = before
        ? readQueue(before)
        : host.find(streams)?.streams.definitionOf(`bridge.${after.name}`);
      return currentQueue && findRetentionLoss(currentQueue, readQueue(after), 'queued messages');
    },
    start: async (document) => {
      await run(document);
      const bridges = await load();
      // At shutdown, the node stops its bridges itself, after everything that may publish.
      return {
        update: run,
        // The problem that the status of the resource shows, if any.
        trouble: () => {
          const writeError = bridges.findWriteError(document.name);
          return writeError === undefined
            ? undefined
            : `it cannot write, so its messages wait in its queue: ${writeError}`;
        },
        stop: async (reason) => {
          const { name } = document;
          // If the document still exists, it now selects other nodes.
          if (reason === 'removed') await (await load()).remove(name, exists(`bridge/${name}`) ? 'moved' : 'deleted');
          else if (reason === 'replaced') await (await load()).stop(name);
        },
      };
    },
  };
  return { bridge };
}

/**
 * Reads only the field `queue`, because the node that commits may not have the bridge's secrets and client libraries.
 */
function readQueue(document: ResourceDocument): BridgeFile['queue'] {
  const name = findSpelling('queue', Object.keys(document.fields)) ?? 'queue';
  const [queueField, sourceTexts] = [document.fields, document.texts].map((all) => ({ queue: all[name] ?? {} }));
  const { queue } = readFields(fields({ queue: deliveryFields.shape.queue }), {
    ...document,
    fields: { ...queueField },
    texts: { ...sourceTexts },
  });
  const { bytes, messages: events, age: ageMs, whenFull } = queue;
  return { retention: withoutUndefined({ bytes, events, ageMs }), whenFull };
}

async function readDocument(
  document: ResourceDocument,
  read: (source: BridgeSource) => Promise<BridgeFile>,
): Promise<BridgeFile> {
  if (!selectsNodes(document)) return read(document);
  // If the bridge only runs on selected nodes, `intake` defaults to `oldest`, so that one of them takes all events.
  // Otherwise, the other nodes would choose one of the selected nodes for each event, which breaks the order.
  const intake = findSpelling('intake', Object.keys(document.fields)) ?? 'intake';
  return read({ ...document, fields: { [intake]: 'oldest', ...document.fields } });
}

async function readWithoutNode(source: BridgeSource, functions: RuleFunctions): Promise<BridgeFile> {
  const { readBridge } = await import('./file/read-bridge.ts');
  const { builtInConnectors } = await import('./built-in-connectors.ts');
  const { createFileTools } = await import('./file-tools.ts');
  return readBridge(
    source,
    new Map(Object.entries(builtInConnectors)),
    createFileTools(new NodeClock(), functions, true),
  );
}

/**
 * Validates the kind `bridge` without a node. Only the built-in connectors are known, and their client libraries must
 * be installed.
 */
export const documentKinds: Record<string, DocumentKind> = {
  bridge: {
    fields: bridgeResource,
    check: async (document, { functions = {} }: { readonly functions?: RuleFunctions } = {}) => {
      await readDocument(document, (source) => readWithoutNode(source, functions));
    },
  },
};
