import { ClusterError, readField } from '../../core/errors.js';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import { checkDefinition, checkStreamName } from './definition.js';
import type { FeatureHost, FeatureRef } from '../../host/feature.js';
import type { Streams } from './api.js';

const streamsRef: FeatureRef<unknown, Streams> = { name: 'streams' };

/** The kinds of resources of streams. */
export function createKinds(host: FeatureHost): Record<string, ResourceKind> {
  return { stream: createStreamKind(host.api(streamsRef), host.name) };
}

/** The kind `stream`. Its fields are the definition. Deleting the document keeps the stream: a rollback could not bring records back. */
function createStreamKind(streams: Streams, self: string): ResourceKind {
  const define = async ({ name, fields }: ResourceDocument): Promise<void> => {
    try {
      await streams.define(name, fields);
    } catch (error) {
      if (readField(error, 'code') !== 'incompatible') throw error;
      // Only the home changes a stream. Otherwise a node with an old revision would change it back.
      const { home } = await (await streams.open(name)).info();
      if (home !== self) {
        throw new ClusterError('unavailable', `its home ${home} has not applied this definition`, { cause: error });
      }
      await streams.update(name, fields);
    }
  };
  return {
    stage: 'storage',
    check: ({ name, fields }) => {
      checkStreamName('name', name);
      checkDefinition(fields);
    },
    start: async (document) => {
      await define(document);
      return { stop: () => undefined };
    },
  };
}
