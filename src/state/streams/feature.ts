/**
 * Declares the feature `streams`. A stream records events on disk, so that programs can read them later. A consumer is
 * a reader whose position is stored.
 */
import { createLazyMethods } from '../../host/lazy-methods.ts';
import { defineFeature, extend, type Feature } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { placement } from '../placement/feature.ts';
import { registry } from '../registry/feature.ts';
import { sinks } from '../sinks/feature.ts';
import type { Streams } from './api.ts';
import type { RunningStreams, StreamsHostOptions } from './start.ts';

/** Recorded events and their consumers. */
export const streams: Feature<RunningStreams, Streams, StreamsHostOptions> = defineFeature({
  name: 'streams',
  uses: [sinks, registry, placement],
  stops: 'storage',
  startsWhileDraining: true,
  load: () => import('./start.ts'),
  kinds: () => import('./kinds.ts'),
  documents: () => import('./kinds.ts'),
  operations: () => import('./operations.ts'),
  extensions: [extend(tenantParts, () => import('./tenant-part.ts'))],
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
