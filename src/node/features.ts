import { bridges } from '../features/bridges/feature.ts';
import { broker } from '../features/broker/feature.ts';
import { devices } from '../features/devices/feature.ts';
import { edge } from '../features/edge/feature.ts';
import { files } from '../features/files/feature.ts';
import { history } from '../features/history/feature.ts';
import { idempotency } from '../features/idempotency/feature.ts';
import { jobs } from '../features/jobs/feature.ts';
import { objects } from '../features/objects/feature.ts';
import { operations } from '../features/operations/feature.ts';
import { rollouts } from '../features/rollouts/feature.ts';
import { rules } from '../features/rules/feature.ts';
import { shared } from '../features/shared/feature.ts';
import { workers } from '../features/workers/feature.ts';
import type { Feature, RunningFeature } from '../host/feature.ts';
import { placement } from '../state/placement/feature.ts';
import { registry } from '../state/registry/feature.ts';
import { resources } from '../state/resources/feature.ts';
import { secrets } from '../host/secrets/feature.ts';
import { streams } from '../state/streams/feature.ts';
import { sinks } from '../state/sinks/feature.ts';
import type { ResolvedNodeOptions } from './options/node-options.ts';

/** All features of a node. Each may import only those before it. */
export const features: readonly Feature<RunningFeature, unknown, ResolvedNodeOptions>[] = [
  secrets,
  registry,
  sinks,
  placement,
  streams,
  resources,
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
  objects,
  operations,
];
