import { defineFeature, extend } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { resources } from '../../state/resources/feature.js';
import { placement } from '../../state/placement/feature.js';
import { streams } from '../../state/streams/feature.js';
import { sinks } from '../../state/sinks/feature.js';
import { bridges } from '../bridges/feature.js';
import { broker } from '../broker/feature.js';
import { devices } from '../devices/feature.js';
import { alarmChannel } from '../edge/api/alarm-channel.js';
import { edge } from '../edge/feature.js';
import { history } from '../history/feature.js';
import { shared } from '../shared/feature.js';

/** Rules in YAML. They come from `startRules` or from resources. */
export const rules = defineFeature({
  name: 'rules',
  uses: [sinks, resources, placement, streams, shared, devices, edge, broker, bridges, history],
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.js')),
    extend(alarmChannel, () => import('./edges/alarm-channel.js')),
  ],
});
