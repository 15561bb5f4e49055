import type { BridgeFile } from './file/read-bridge.js';
import { ClusterError } from '../../core/errors.js';
import { selectsNodes } from '../../state/resources/api/open-document.js';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import type { FeatureHost } from '../../host/feature.js';
import { loadBridges } from './load-bridges.js';

/** The kind `bridge`. Deleting the document keeps the queue. */
export function createKinds(host: FeatureHost): Record<string, ResourceKind> {
  const load = (): ReturnType<typeof loadBridges> => loadBridges(host);
  const read = async (document: ResourceDocument): Promise<BridgeFile> => {
    const isLimited = selectsNodes(document);
    // Other nodes would choose one of the selected nodes for each event, which breaks the order.
    const fields = isLimited ? { intake: 'oldest', ...document.fields } : document.fields;
    const file = await (await load()).read({ ...document, fields }, true);
    if (!isLimited || file.queue.copies !== 2) return file;
    throw new ClusterError(
      'invalid-options',
      'nodes: a queue with two copies can move to any node with a data folder, so remove this field',
    );
  };
  const run = async (document: ResourceDocument): Promise<void> => (await load()).run(await read(document));
  const bridge: ResourceKind = {
    // Before the rules that send to it.
    stage: 'storage',
    check: async (document) => void (await read(document)),
    start: async (document) => {
      await run(document);
      // The node stops its bridges itself, after all that may publish.
      return {
        update: run,
        stop: async (reason) => (reason === 'node-stops' ? undefined : (await load()).stop(document.name)),
      };
    },
  };
  return { bridge };
}
