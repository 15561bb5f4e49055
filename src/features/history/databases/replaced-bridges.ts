import { perNode } from '../../../host/host-of.ts';
import type { FeatureBridge } from '../../bridges/api/feature-bridge.ts';

/**
 * The bridges that write to the databases of histories whose documents were just replaced, by history name. Each keeps
 * running until the new version of its history has started, so that no report is missed in between.
 */
export const replacedBridgesOf = perNode('bridges of replaced histories', () => new Map<string, FeatureBridge>());
