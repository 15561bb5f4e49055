/** The benches, in order of importance. */
import { copiesBench } from './copies/suite.ts';
import { gatewayBench } from './gateway/suite.ts';
import type { Bench } from './harness/run.ts';
import { logBench } from './log/suite.ts';
import { bridgeBench } from './bridge/suite.ts';
import { objectsBench } from './objects/suite.ts';
import { registryBench } from './registry/suite.ts';
import { rulesBench } from './rules/suite.ts';
import { busBench } from './suite/bus.ts';
import { failureBench } from './suite/failure.ts';
import { interestBench } from './suite/interest.ts';
import { latencyBench } from './suite/latency.ts';
import { localBench } from './suite/local.ts';
import { loneBench } from './suite/lone.ts';
import { microBench } from './suite/micro.ts';
import { releaseBench } from './suite/release.ts';
import { rpcBench } from './suite/rpc.ts';
import { scaleBench } from './suite/scale.ts';
import { startupBench } from './suite/startup.ts';
import { streamBench } from './suite/stream.ts';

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
