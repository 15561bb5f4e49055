import { perNode } from '../../../host/host-of.js';
import type { FeatureBridge } from '../../bridges/api/feature-bridge.js';

/**
 * The bridges of replaced versions of a history, by history name. Each keeps running until the new version has started,
 * so that no report is missed in between.
 */
export const replacedBridgesOf = perNode('bridges of replaced histories', () => new Map<string, FeatureBridge>());
