import { defineFeature, extend } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { placement } from '../../state/placement/feature.js';
import { registry } from '../../state/registry/feature.js';
import { resources } from '../../state/resources/feature.js';
import { sinks } from '../../state/sinks/feature.js';
import { devices } from '../devices/feature.js';

/**
 * Declares the MQTT broker feature, which also includes the MQTT gateway: a small listener only for devices, which
 * stores no sessions and routes nothing between clients. A node may run several of either, created by programs or by
 * resources (configuration documents in the registry).
 */
export const broker = defineFeature({
  name: 'broker',
  uses: [placement, registry, resources, sinks, devices],
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [extend(tenantParts, () => import('./tenant-part.js'))],
});
