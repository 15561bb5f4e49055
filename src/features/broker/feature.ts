import { defineFeature, extend } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import { devices } from '../devices/feature.ts';

/**
 * Declares the MQTT broker feature, which also includes the MQTT gateway: a small listener only for devices, which
 * stores no sessions and routes nothing between clients. A node may run several of either, created by programs or by
 * resources (configuration documents in the registry).
 */
export const broker = defineFeature({
  name: 'broker',
  uses: [placement, registry, resources, sinks, devices],
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [extend(tenantParts, () => import('./tenant-part.ts'))],
});
