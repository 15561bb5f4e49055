import type { FeatureRef } from '../../host/feature.ts';
import type { Rollouts } from './api.ts';
import type { NodeRollouts } from './node-rollouts.ts';

/** A reference to the rollouts feature, with which its own files can use it without importing `feature.ts`. */
export const rolloutsRef: FeatureRef<NodeRollouts, Rollouts> = { name: 'rollouts' };
