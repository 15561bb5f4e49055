import type { Clock } from '../base/clock.ts';
import { silentLogger } from '../base/logger.ts';
import type { RegistryClientOptions } from '../state/registry/client/registry-client.ts';
import type { ProcessFacts } from '../base/process-info.ts';

/** Returns placeholder process info for a simulated host. */
export function simulatedProcessInfo(hostName: string): ProcessFacts {
  return { hostName, addresses: [], mac: '', pid: 1, platform: 'simulated', nodeVersion: '', startedAtMs: 0 };
}

/** Returns the options of a registry client that has no node. */
export function testClientOptions(nodeName: string, clock: Clock, sessionMs: number): RegistryClientOptions {
  return {
    nodeName,
    clock,
    logger: silentLogger,
    timeoutMs: 5000,
    sessionMs,
    heartbeatMs: sessionMs / 5,
    describe: () => ({ ...simulatedProcessInfo(nodeName), node: nodeName, host: nodeName, port: 7700 }),
  };
}
