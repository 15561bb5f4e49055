import assert from 'node:assert/strict';
import { SeededRandom } from '../../src/base/random.ts';
import {
  edgeDifferences,
  handlerDifferences,
  routineDifferences,
  transportDifferences,
} from './allowed-differences.ts';
import { callDifferences } from './calls/call-differences.ts';
import { drawCalls } from './calls/draw-calls.ts';
import { type CallsSide, runCalls } from './calls/run-calls.ts';
import type { Comparison } from './compare.ts';
import { drawEvents } from './routine-events.ts';
import { runDay, type Side } from './run-day.ts';
import { allWorkloads } from './workloads/all-workloads.ts';
import { chargers } from './workloads/chargers.ts';
import { queues } from './workloads/queues.ts';
import { tanks } from './workloads/tanks.ts';

/** Consecutive seeds put different events into the same day, so that they can share its calm run. */
const seedsPerDay = 4;

export const routine: Comparison<Side> = {
  name: 'routine',
  summary: 'a calm day, and the same day with restarts, new nodes and reconnects',
  allowed: routineDifferences,
  run: runDay,
  createSides(seed) {
    const calm = { seed: Math.ceil(seed / seedsPerDay), workloads: allWorkloads, events: [] };
    return [calm, { ...calm, events: drawEvents(new SeededRandom(seed).fork('events')) }];
  },
};

const [directTanks, tanksAtEdge] = [tanks('direct'), tanks('at the edge')];

export const edge: Comparison<Side> = {
  name: 'edge',
  summary: 'devices at the cluster on a calm day, and behind its edge with cuts and routine events',
  allowed: edgeDifferences,
  run: runDay,
  createSides(seed) {
    const day = Math.ceil(seed / seedsPerDay);
    return [
      { seed: day, workloads: [directTanks], events: [] },
      { seed: day, workloads: [tanksAtEdge], events: drawEvents(new SeededRandom(seed).fork('events')) },
    ];
  },
};

const chargersOverMqtt = chargers('mqtt');
const chargerWays = ['session', 'listener', 'session', 'mqtt'] as const;

export const transports: Comparison<Side> = {
  name: 'transports',
  summary: 'devices over MQTT on a calm day, and through sessions or at a listener with routine events',
  allowed: transportDifferences,
  run: runDay,
  createSides(seed) {
    const day = Math.ceil(seed / chargerWays.length);
    const way = chargerWays.at((seed - 1) % chargerWays.length) ?? assert.fail('a seed is an integer');
    return [
      { seed: day, workloads: [chargersOverMqtt], events: [] },
      { seed: day, workloads: [chargers(way)], events: drawEvents(new SeededRandom(seed).fork('events')) },
    ];
  },
};

const queuesOnNode = queues('node', 'stream');
/** The first four, which CI runs, have each place and each store. */
const otherWays = [
  ['streaming worker', 'stream'],
  ['polling worker', 'registry'],
  ['node', 'registry'],
  ['polling worker', 'stream'],
  ['streaming worker', 'registry'],
] as const;

export const handlers: Comparison<Side> = {
  name: 'handlers',
  summary: 'jobs and consumers on a node, and on a streaming or polling worker, with either store of runs',
  allowed: handlerDifferences,
  run: runDay,
  createSides(seed) {
    const day = { seed: Math.ceil(seed / otherWays.length), events: [] };
    const [place, runStore] = otherWays.at((seed - 1) % otherWays.length) ?? assert.fail('a seed is an integer');
    return [
      { ...day, workloads: [queuesOnNode] },
      { ...day, workloads: [queues(place, runStore)], runStore },
    ];
  },
};

export const calls: Comparison<CallsSide> = {
  name: 'calls',
  summary: 'unary calls from another node, and the same calls locally, over HTTP and RSocket, and as streams',
  allowed: callDifferences,
  run: runCalls,
  createSides(seed) {
    const side = { seed, workloads: drawCalls(new SeededRandom(seed)), events: [] };
    return [
      { ...side, isReference: true },
      { ...side, isReference: false },
    ];
  },
};

/** What `npm run compare` runs. Each must show no difference with any seed. */
export const comparisons: readonly Comparison[] = [routine, edge, transports, handlers, calls];
