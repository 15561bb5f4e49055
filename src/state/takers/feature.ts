import { copiesOf } from '../../host/copies.js';
import { defineFeature, type Feature, type RunningFeature } from '../../host/feature.js';
import { registry } from '../registry/feature.js';

/** Brings acknowledged events to the streams, bridges and rules that select them. It runs only under the switch `copies`. */
export const takers: Feature<RunningFeature, unknown, unknown> = defineFeature({
  name: 'takers',
  uses: [registry],
  stops: 'last',
  load: () => import('./start.js'),
  onJoined: async (host) => {
    if (copiesOf(host) !== undefined) await host.use(takers);
  },
});
