import type { ErrorOrigin } from '../../base/error-body.js';
import { defineFeature, type Feature } from '../../host/feature.js';
import { placement } from '../../state/placement/feature.js';
import type { KeyedObjects } from './api.js';
import { EarlyObjects } from './early-objects.js';
import type { RunningObjects } from './start.js';

/** One object for each key, whose state survives the failure of its node. */
export const objects: Feature<RunningObjects, KeyedObjects, Pick<ErrorOrigin, 'exposeStacks'>> = defineFeature({
  name: 'objects',
  needs: [placement],
  startsWhileDraining: true,
  load: () => import('./start.js'),
  operations: () => import('./operations.js'),
  api: (host) => new EarlyObjects(async () => (await host.use(objects)).objects),
});
