import type { FeatureHost } from '../../host/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { StoredResponses } from './stored-responses.ts';

export function start(host: FeatureHost): StoredResponses {
  const { environment, name: node, clusterParts } = host;
  return new StoredResponses({ ...environment, node, registry: host.api(registry), contexts: clusterParts.contexts });
}
