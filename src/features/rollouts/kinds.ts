import type { FeatureHost } from '../../host/feature.ts';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { rolloutResource } from './options.ts';
import { documentToSettings } from './rollout-settings.ts';
import { rolloutsRef } from './rollouts-ref.ts';

/**
 * The resource kind `rollout`, whose documents each describe a firmware update of many devices. Every node loads the
 * document, and the one node that is elected leader of all rollouts runs it.
 */
export function createKinds(host: FeatureHost): Record<string, ResourceKind> {
  const rollout: ResourceKind = {
    check: (document) => void documentToSettings(document),
    // Tells the user what is lost if the document is deleted, in which case `after` is undefined. That is only the
    // progress: devices report their versions, so if the document is applied again, the rollout finds out which are
    // done.
    findLoss: ({ after }) => (after === undefined ? { texts: ['its progress'] } : undefined),
    start: async (initialDocument) => {
      const rollouts = await host.use(rolloutsRef);
      const update = (document: ResourceDocument): void =>
        rollouts.setDocument(initialDocument.name, documentToSettings(document));
      update(initialDocument);
      return {
        update,
        // Tenants cannot see health warnings, so their rollouts report problems in the resource status.
        trouble: () => (initialDocument.tenant === undefined ? undefined : rollouts.findError(initialDocument.name)),
        stop: (reason) => (reason === 'node-stops' ? undefined : rollouts.setDocument(initialDocument.name, undefined)),
      };
    },
  };
  return { rollout };
}

/** The fields and validation of the kind `rollout`, for use without a node. */
export const documentKinds: Record<string, DocumentKind> = {
  rollout: { fields: rolloutResource, check: (document) => void documentToSettings(document) },
};
