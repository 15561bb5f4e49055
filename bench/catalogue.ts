/** The benches, in order of importance. */
import { copiesBench } from './copies/suite.js';
import { gatewayBench } from './gateway/suite.js';
import type { Bench } from './harness/run.js';
import { logBench } from './log/suite.js';
import { bridgeBench } from './bridge/suite.js';
import { objectsBench } from './objects/suite.js';
import { registryBench } from './registry/suite.js';
import { rulesBench } from './rules/suite.js';
import { busBench } from './suite/bus.js';
import { failureBench } from './suite/failure.js';
import { interestBench } from './suite/interest.js';
import { latencyBench } from './suite/latency.js';
import { localBench } from './suite/local.js';
import { loneBench } from './suite/lone.js';
import { microBench } from './suite/micro.js';
import { releaseBench } from './suite/release.js';
import { rpcBench } from './suite/rpc.js';
import { scaleBench } from './suite/scale.js';
import { startupBench } from './suite/startup.js';
import { streamBench } from './suite/stream.js';

/** Every bench that measures contenders. */
export const benches: readonly Bench[] = [
  rpcBench,
  busBench,
  loneBench,
  releaseBench,
  copiesBench,
  failureBench,
  startupBench,
  localBench,
  latencyBench,
  streamBench,
  scaleBench,
  interestBench,
  registryBench,
  logBench,
  objectsBench,
  gatewayBench,
  bridgeBench,
  rulesBench,
  microBench,
];
