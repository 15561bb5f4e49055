import { defineFeature, extend } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { deviceServices } from '../devices/api/device-services.ts';
import { devices } from '../devices/feature.ts';
import { files } from '../files/feature.ts';
import { createRolloutClient } from './rollout-client.ts';
import { rolloutsRef } from './rollouts-ref.ts';

/** Firmware updates. The feature starts with the first document of the kind `rollout`. */
export const rollouts = defineFeature({
  ...rolloutsRef,
  uses: [registry, resources, devices, files],
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.ts')),
    extend(deviceServices, () => import('./firmware-service.ts')),
  ],
  api: createRolloutClient,
});
