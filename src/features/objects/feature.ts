import type { ErrorOrigin } from '../../base/error-body.ts';
import { defineFeature, type Feature } from '../../host/feature.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { devices } from '../devices/feature.ts';
import { files } from '../files/feature.ts';
import { history } from '../history/feature.ts';
import { jobs } from '../jobs/feature.ts';
import { shared } from '../shared/feature.ts';
import type { KeyedObjects } from './api.ts';
import { EarlyObjects } from './early-objects.ts';
import type { RunningObjects } from './start.ts';

/** One object for each key, whose state survives the failure of its node. */
export const objects: Feature<RunningObjects, KeyedObjects, Pick<ErrorOrigin, 'exposeStacks'>> = defineFeature({
  name: 'objects',
  needs: [placement],
  uses: [registry, streams, resources, shared, jobs, devices, files, history],
  startsWhileDraining: true,
  load: () => import('./start.ts'),
  operations: () => import('./operations.ts'),
  api: (host) => new EarlyObjects(async () => (await host.use(objects)).objects),
});
