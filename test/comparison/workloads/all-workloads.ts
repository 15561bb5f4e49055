import type { Workload } from '../workload.js';
import { calls } from './calls.js';
import { devices } from './devices.js';
import { edge } from './edge.js';
import { events } from './events.js';
import { jobs } from './jobs.js';
import { resources } from './resources.js';
import { state } from './state.js';
import { streams } from './streams.js';

export const allWorkloads: readonly Workload[] = [calls, events, streams, state, jobs, devices, edge, resources];
