/**
 * Declares the feature `streams`. A stream records events on disk, so that programs can read them later. A consumer is
 * a reader whose position is stored.
 */
import { createLazyMethods } from '../../host/lazy-methods.js';
import { defineFeature, extend, type Feature } from '../../host/feature.js';
import { tenantParts } from '../../host/tenant-part.js';
import { placement } from '../placement/feature.js';
import { registry } from '../registry/feature.js';
import { sinks } from '../sinks/feature.js';
import type { Streams } from './api.js';
import type { RunningStreams, StreamsHostOptions } from './start.js';

/** Recorded events and their consumers. */
export const streams: Feature<RunningStreams, Streams, StreamsHostOptions> = defineFeature({
  name: 'streams',
  uses: [sinks, registry, placement],
  stops: 'storage',
  startsWhileDraining: true,
  load: () => import('./start.js'),
  kinds: () => import('./kinds.js'),
  documents: () => import('./kinds.js'),
  operations: () => import('./operations.js'),
  extensions: [extend(tenantParts, () => import('./tenant-part.js'))],
  api: (host) =>
    createLazyMethods(
      async (): Promise<Streams> => (await host.use(streams)).streams,
      ['define', 'update', 'open', 'list', 'publishAt', 'remove'],
    ),
  // Start eagerly, because the streams stored on this node must resume recording as soon as it is back.
  onJoined: async (host) => {
    if (host.storage !== undefined) await host.use(streams);
  },
});
