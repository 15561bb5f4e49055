import { bridgeScenario } from '../features/bridges/sim/bridge-scenario.js';
import { sessionsScenario } from '../features/broker/sim/sessions-scenario.js';
import { busScenario } from '../cluster/bus/sim/bus-scenario.js';
import { devicesScenario } from '../features/devices/sim/devices-scenario.js';
import { edgeScenario } from '../features/edge/sim/edge-scenario.js';
import { eventScenario } from './event-scenario.js';
import { historyScenario } from '../features/history/sim/history-scenario.js';
import { membershipScenario } from '../cluster/membership/sim/membership-scenario.js';
import { nodeScenario } from './node-scenario.js';
import { placementScenario } from '../state/placement/sim/placement-scenario.js';
import { jobScenario } from '../features/jobs/sim/job-scenario.js';
import { raftScenario } from '../state/registry/sim/raft-scenario.js';
import { registryScenario } from '../state/registry/sim/registry-scenario.js';
import { callScenario } from '../cluster/rpc/sim/rpc-seed.js';
import { reportsScenario } from '../state/sinks/sim/reports-scenario.js';
import { alarmsScenario } from '../state/sinks/sim/alarms-scenario.js';
import { rolloutScenario } from '../features/rollouts/sim/rollout-scenario.js';
import { rulesScenario } from '../features/rules/sim/rules-scenario.js';
import type { SimScenario } from './sim-scenario.js';
import { copiesScenario } from '../state/streams/sim/copies-scenario.js';
import { streamScenario } from '../state/streams/sim/stream-scenario.js';
import { logScenario } from '../io/storage/sim/log-scenario.js';

/** The scenarios that `npm run sim` runs. All seeds of them must pass. */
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
  reportsScenario,
  alarmsScenario,
  devicesScenario,
  historyScenario,
  rolloutScenario,
  placementScenario,
  raftScenario,
  registryScenario,
];
