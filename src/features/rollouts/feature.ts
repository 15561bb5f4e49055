import { defineFeature, extend } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { resources } from '../../state/resources/feature.js';
import { deviceServices } from '../devices/api/device-services.js';
import { devices } from '../devices/feature.js';
import { files } from '../files/feature.js';
import { createRolloutClient } from './rollout-client.js';
import { rolloutsRef } from './rollouts-ref.js';

/** Firmware updates. The feature starts with the first document of the kind `rollout`. */
export const rollouts = defineFeature({
  ...rolloutsRef,
  uses: [registry, resources, devices, files],
  load: () => import('./start.js'),
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.js')),
    extend(deviceServices, () => import('./firmware-service.js')),
  ],
  api: createRolloutClient,
});
