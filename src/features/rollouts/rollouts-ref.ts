import type { FeatureRef } from '../../host/feature.js';
import type { Rollouts } from './api.js';
import type { NodeRollouts } from './node-rollouts.js';

/** A reference to the rollouts feature, with which its own files can use it without importing `feature.ts`. */
export const rolloutsRef: FeatureRef<NodeRollouts, Rollouts> = { name: 'rollouts' };
