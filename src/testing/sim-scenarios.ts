import { bridgeScenario } from './bridge/bridge-scenario.js';
import { sessionsScenario } from './broker/sessions-scenario.js';
import { busScenario } from './bus/bus-scenario.js';
import { devicesScenario } from './devices/devices-scenario.js';
import { edgeScenario } from './edge/edge-scenario.js';
import { eventScenario } from './event-scenario.js';
import { membershipScenario } from './membership/membership-scenario.js';
import { nodeScenario } from './node-scenario.js';
import { placementScenario } from './placement/placement-scenario.js';
import { jobScenario } from './registry/job-scenario.js';
import { raftScenario } from './registry/raft-scenario.js';
import { registryScenario } from './registry/registry-scenario.js';
import { runRpcSeed } from './rpc/rpc-seed.js';
import { rulesScenario } from './rule/rules-scenario.js';
import type { SimScenario } from './sim-scenario.js';
import { copiesScenario } from './stream/copies-scenario.js';
import { streamScenario } from './stream/stream-scenario.js';
import { logScenario } from './storage/log-scenario.js';

/** Calls of all kinds over links in memory, see `rpc/rpc-seed.ts`. */
const callScenario: SimScenario = {
  name: 'calls',
  summary:
    'calls under lost links, delays, cuts, congestion and restarts: settled in time, run at most once, nothing leaks',
  run: async (seed) => {
    const { violations, fingerprint, outcomes } = await runRpcSeed(seed);
    return { ok: violations.length === 0, faults: violations, fingerprint, counts: outcomes };
  },
};

/** The scenarios that `npm run sim` runs by default. All seeds of them must pass. */
export const simScenarios: readonly SimScenario[] = [
  nodeScenario,
  membershipScenario,
  callScenario,
  busScenario,
  eventScenario,
  logScenario,
  streamScenario,
  copiesScenario,
  edgeScenario,
  bridgeScenario,
  jobScenario,
  rulesScenario,
  sessionsScenario,
  devicesScenario,
  placementScenario,
  raftScenario,
  registryScenario,
];

/**
 * Scenarios that only run by name, because they find faults that are not understood yet. A check that is known to
 * fail protects nothing.
 */
export const openScenarios: readonly SimScenario[] = [];
