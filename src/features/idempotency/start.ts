import type { FeatureHost } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import { KeptAnswers } from './kept-answers.js';

export function start(host: FeatureHost): KeptAnswers {
  const { environment, name: node, clusterParts } = host;
  return new KeptAnswers({ ...environment, node, registry: host.api(registry), contexts: clusterParts.contexts });
}
