import { bridgeScenario } from './scenarios/bridges/bridge-scenario.js';
import { sessionsScenario } from './scenarios/broker/sessions-scenario.js';
import { busScenario } from './scenarios/bus/bus-scenario.js';
import { devicesScenario } from './scenarios/devices/devices-scenario.js';
import { edgeScenario } from './scenarios/edge/edge-scenario.js';
import { eventScenario } from './scenarios/bus/event-scenario.js';
import { historyScenario } from './scenarios/history/history-scenario.js';
import { membershipScenario } from './scenarios/membership/membership-scenario.js';
import { nodeScenario } from './scenarios/node/node-scenario.js';
import { placementScenario } from './scenarios/placement/placement-scenario.js';
import { jobScenario } from './scenarios/jobs/job-scenario.js';
import { raftScenario } from './scenarios/registry/raft-scenario.js';
import { registryScenario } from './scenarios/registry/registry-scenario.js';
import { callScenario } from './scenarios/rpc/rpc-scenario.js';
import { reportsScenario } from './scenarios/sinks/reports-scenario.js';
import { alarmsScenario } from './scenarios/sinks/alarms-scenario.js';
import { rolloutScenario } from './scenarios/rollouts/rollout-scenario.js';
import { rulesScenario } from './scenarios/rules/rules-scenario.js';
import type { SimScenario } from './sim-scenario.js';
import { replicationScenario } from './scenarios/streams/replication-scenario.js';
import { streamScenario } from './scenarios/streams/stream-scenario.js';
import { logScenario } from './scenarios/storage/log-scenario.js';

/** The scenarios that `npm run sim` runs. Each must pass with every seed. */
export const simScenarios: readonly SimScenario[] = [
  nodeScenario,
  membershipScenario,
  callScenario,
  busScenario,
  eventScenario,
  logScenario,
  streamScenario,
  replicationScenario,
  edgeScenario,
  bridgeScenario,
  jobScenario,
  rulesScenario,
  sessionsScenario,
  reportsScenario,
  alarmsScenario,
  devicesScenario,
  historyScenario,
  rolloutScenario,
  placementScenario,
  raftScenario,
  registryScenario,
];
