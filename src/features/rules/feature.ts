import { defineFeature, extend } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { resources } from '../../state/resources/feature.ts';
import { placement } from '../../state/placement/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import { bridges } from '../bridges/feature.ts';
import { broker } from '../broker/feature.ts';
import { devices } from '../devices/feature.ts';
import { alarmChannel } from '../edge/api/alarm-channel.ts';
import { edge } from '../edge/feature.ts';
import { history } from '../history/feature.ts';
import { shared } from '../shared/feature.ts';

/** Rules. They come from `startRules` or from resources. */
export const rules = defineFeature({
  name: 'rules',
  uses: [sinks, resources, placement, streams, shared, devices, edge, broker, bridges, history],
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.ts')),
    extend(alarmChannel, () => import('./edges/alarm-channel.ts')),
  ],
});
