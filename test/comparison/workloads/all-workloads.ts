import type { Workload } from '../workload.ts';
import { calls } from './calls.ts';
import { devices } from './devices.ts';
import { edge } from './edge.ts';
import { events } from './events.ts';
import { jobs } from './jobs.ts';
import { resources } from './resources.ts';
import { state } from './state.ts';
import { streams } from './streams.ts';

export const allWorkloads: readonly Workload[] = [calls, events, streams, state, jobs, devices, edge, resources];
