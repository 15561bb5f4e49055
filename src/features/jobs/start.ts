import type { FeatureHost } from '../../host/feature.ts';
import { lagsOf } from '../../host/lags.ts';
import { registry } from '../../state/registry/feature.ts';
import { NodeJobs } from './node-jobs.ts';
import { QueueCalls } from './stream/queue-calls.ts';
import { QueueLeaders } from './stream/queue-leaders.ts';

export function start(host: FeatureHost<{ readonly drainMs: number }>): NodeJobs {
  const { clock, logger, metrics } = host.parts;
  const { drainMs } = host.options;
  const { contexts } = host.clusterParts;
  const calls = new QueueCalls(host);
  const createRunId = (): string =>
    Array.from(host.environment.secrets.randomBytes(16), (byte) => byte.toString(16).padStart(2, '0')).join('');
  const deps = {
    nodeName: host.name,
    createRunId,
    drainMs,
    registry: host.api(registry),
    clock,
    logger,
    metrics,
    contexts,
    calls,
  };
  return new NodeJobs(deps, new QueueLeaders(host, deps), lagsOf(host));
}
