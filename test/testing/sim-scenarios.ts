import { bridgeScenario } from './scenarios/bridges/bridge-scenario.ts';
import { sessionsScenario } from './scenarios/broker/sessions-scenario.ts';
import { busScenario } from './scenarios/bus/bus-scenario.ts';
import { devicesScenario } from './scenarios/devices/devices-scenario.ts';
import { edgeScenario } from './scenarios/edge/edge-scenario.ts';
import { eventScenario } from './scenarios/bus/event-scenario.ts';
import { historyScenario } from './scenarios/history/history-scenario.ts';
import { membershipScenario } from './scenarios/membership/membership-scenario.ts';
import { nodeScenario } from './scenarios/node/node-scenario.ts';
import { placementScenario } from './scenarios/placement/placement-scenario.ts';
import { jobScenario } from './scenarios/jobs/job-scenario.ts';
import { raftScenario } from './scenarios/registry/raft-scenario.ts';
import { registryScenario } from './scenarios/registry/registry-scenario.ts';
import { callScenario } from './scenarios/rpc/rpc-scenario.ts';
import { reportsScenario } from './scenarios/sinks/reports-scenario.ts';
import { alarmsScenario } from './scenarios/sinks/alarms-scenario.ts';
import { rolloutScenario } from './scenarios/rollouts/rollout-scenario.ts';
import { rulesScenario } from './scenarios/rules/rules-scenario.ts';
import type { SimScenario } from './sim-scenario.ts';
import { replicationScenario } from './scenarios/streams/replication-scenario.ts';
import { streamScenario } from './scenarios/streams/stream-scenario.ts';
import { logScenario } from './scenarios/storage/log-scenario.ts';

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
