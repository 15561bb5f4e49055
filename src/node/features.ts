import { bridges } from '../features/bridges/feature.js';
import { broker } from '../features/broker/feature.js';
import { devices } from '../features/devices/feature.js';
import { edge } from '../features/edge/feature.js';
import { files } from '../features/files/feature.js';
import { history } from '../features/history/feature.js';
import { idempotency } from '../features/idempotency/feature.js';
import { jobs } from '../features/jobs/feature.js';
import { objects } from '../features/objects/feature.js';
import { operations } from '../features/operations/feature.js';
import { rollouts } from '../features/rollouts/feature.js';
import { rules } from '../features/rules/feature.js';
import { shared } from '../features/shared/feature.js';
import { workers } from '../features/workers/feature.js';
import type { Feature, RunningFeature } from '../host/feature.js';
import { placement } from '../state/placement/feature.js';
import { registry } from '../state/registry/feature.js';
import { resources } from '../state/resources/feature.js';
import { secrets } from '../host/secrets/feature.js';
import { streams } from '../state/streams/feature.js';
import { sinks } from '../state/sinks/feature.js';
import type { ResolvedNodeOptions } from './options/node-options.js';

/** All features of a node. Each may import only those before it. */
export const features: readonly Feature<RunningFeature, unknown, ResolvedNodeOptions>[] = [
  secrets,
  registry,
  sinks,
  placement,
  streams,
  resources,
  objects,
  shared,
  jobs,
  workers,
  idempotency,
  devices,
  edge,
  files,
  rollouts,
  broker,
  bridges,
  history,
  rules,
  operations,
];
