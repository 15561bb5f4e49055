import { defineFeature, extend } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { placement } from '../../state/placement/feature.js';
import { registry } from '../../state/registry/feature.js';
import { resources } from '../../state/resources/feature.js';
import { sinks } from '../../state/sinks/feature.js';
import { devices } from '../devices/feature.js';

/** The MQTT broker and the small MQTT gateway. A node may have several, which programs and resources create. */
export const broker = defineFeature({
  name: 'broker',
  uses: [placement, registry, resources, sinks, devices],
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [extend(tenantParts, () => import('./tenant-part.js'))],
});
