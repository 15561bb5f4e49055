import type { FeatureHost } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import { StoredResponses } from './stored-responses.js';

export function start(host: FeatureHost): StoredResponses {
  const { environment, name: node, clusterParts } = host;
  return new StoredResponses({ ...environment, node, registry: host.api(registry), contexts: clusterParts.contexts });
}
