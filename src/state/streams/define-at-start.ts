import { runUnlessAborted } from '../../base/abort-listener.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { type FailureClass, isTransient } from '../../base/failures.ts';
import { retry } from '../../base/time/retry.ts';
import { startGraceMs } from '../../base/time/start-grace.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { findStoringMembers } from '../../host/member-traits.ts';
import { countNamedNodes } from '../../host/named-nodes.ts';
import { registry } from '../registry/feature.ts';
import type { EventStream, Streams, StreamSettings } from './api.ts';
import { strictStreamsPath } from './api/strict-replicas.ts';
import { checkStreamName, readDefinition } from './definition.ts';
import type { NodeStreams } from './node-streams.ts';
import { defineOptions } from './options.ts';

/** How much later than this node the voters may start. */
const voterWaitMinutes = 5;

/** Returns `Streams.define` for programs. */
export function createDefineAtStart(host: FeatureHost, streams: NodeStreams): Streams['define'] {
  return async (name, settings = {}, options) => {
    checkStreamName('the name of a stream', name);
    readDefinition(settings);
    const { signal } = defineOptions.read('streams.define', options);
    return runUnlessAborted(signal, () => defineAtStart(host, streams, { name, settings, signal }));
  };
}

interface DefineRequest {
  readonly name: string;
  readonly settings: StreamSettings;
  readonly signal: AbortSignal | undefined;
}

/**
 * Machines start in any order, so the definition is repeated until this node has
 * reached the registry and a data directory, and a little longer, while the stream gets its leader.
 */
async function defineAtStart(
  host: FeatureHost,
  streams: NodeStreams,
  { name, settings, signal }: DefineRequest,
): Promise<EventStream> {
  const { clock, logger } = host.environment;
  const deadlineMs = clock.now() + voterWaitMinutes * 60_000;
  let warnAtMs = clock.now() + startGraceMs;
  // An attempt that began without the other nodes can fail after they have arrived.
  let untilMs = -Infinity;
  let obstacle: string | undefined;
  const classify = (error: unknown): FailureClass => {
    if (obstacle !== undefined) untilMs = Math.min(deadlineMs, clock.now() + startGraceMs);
    const hasNoDisk = lacksDataNode(streams) && !isDataNodeExpected(host);
    return isTransient(error) && host.state === 'running' && !hasNoDisk ? 'unknown' : 'final';
  };
  const plan = { budget: 'streams', pause: 250, isIdempotent: true, untilMs: () => untilMs, classify };
  try {
    return await retry(clock, plan, () => {
      if (signal?.aborted === true) {
        throw new ClusterError('cancelled', `the definition of stream ${name} was cancelled`);
      }
      obstacle = findObstacle(host, streams);
      if (obstacle !== undefined && clock.now() >= warnAtMs) {
        warnAtMs = Infinity;
        logger.warn(`the definition of a stream waits, because ${obstacle}`, { stream: name });
      }
      return defineDurably(host, streams, name, settings);
    });
  } catch (cause) {
    obstacle = findObstacle(host, streams);
    if (clock.now() < deadlineMs || obstacle === undefined) throw cause;
    const text = `stream ${name} cannot be defined: after ${voterWaitMinutes} minutes, ${obstacle}`;
    throw new ClusterError('unavailable', `${text}: ${errorText(cause)}`, { cause });
  }
}

/** Resolves only when the acknowledgement of a device report waits for the stream, which needs the registry. */
async function defineDurably(
  host: FeatureHost,
  streams: NodeStreams,
  name: string,
  settings: StreamSettings,
): Promise<EventStream> {
  const { local } = streams;
  // A stream with one replica could be created without the voters, and the first reports would then not wait for it.
  if (streams.isMissing(name) && !lacksDataNode(streams) && isConnecting(host)) {
    await host.api(registry).get(strictStreamsPath);
  }
  const stream = await streams.define(name, settings);
  const parts = [name, ...streams.partitions.find(name).map((partition) => partition.name)];
  const checks = parts.map(async (part) => {
    const recorder = local?.findHosted(part)?.recorder;
    await recorder?.whenListed();
    if (recorder?.isStopped !== false || streams.parts.sinks.mayBeListed('stream', part)) return;
    const text = `device reports do not wait for stream ${part} yet, because the registry has not stored its entry`;
    throw new ClusterError('unavailable', `${text}: check the voters, and define it again`);
  });
  await Promise.all(checks);
  return stream;
}

/** Says what has not started yet, if anything. */
function findObstacle(host: FeatureHost, streams: NodeStreams): string | undefined {
  if (isConnecting(host)) return 'the voters of the registry have not started';
  return lacksDataNode(streams) && isDataNodeExpected(host) ? 'no node with a data directory has started' : undefined;
}

/** True until this node has reached its registry for the first time. */
function isConnecting(host: FeatureHost): boolean {
  return host.api(registry).isPresent && host.api(registry).state === 'connecting';
}

function lacksDataNode({ local, parts }: NodeStreams): boolean {
  return local === undefined && parts.directory.dataNodes().length === 0;
}

/** True while a member with a data directory starts, or a node that the options name as a seed or a voter is absent. */
function isDataNodeExpected(host: FeatureHost): boolean {
  const { clusterParts, options, address } = host;
  const linked = clusterParts.links.links().filter(({ peer }) => peer.role === 'peer');
  const isNodeAbsent = linked.length + 1 < countNamedNodes(options, address);
  return isNodeAbsent || isConnecting(host) || findStoringMembers(clusterParts).length > 0;
}
