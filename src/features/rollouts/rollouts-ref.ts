import type { FeatureRef } from '../../host/feature.js';
import type { Rollouts } from './api.js';
import type { NodeRollouts } from './node-rollouts.js';

export const rolloutsRef: FeatureRef<NodeRollouts, Rollouts> = { name: 'rollouts' };
