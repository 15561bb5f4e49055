import { findAddress } from '../../base/address.ts';
import { must } from '../../base/assert.ts';
import { errorText, withoutCode } from '../../base/errors.ts';
import { type Concern, healthOf } from '../../host/node-health.ts';
import { RegistryClient } from './client/registry-client.ts';
import type { NodeMetadata } from './client/service-directory.ts';
import { retryUntilAborted } from './client/retry-until-aborted.ts';
import type { Registry, RegistryState } from './api.ts';
import type { RegistryHostOptions, RunningRegistry } from './node-registry.ts';
import { startEmbedded } from './start-embedded.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { readProcessInfo } from '../../io/nodejs/process-info.ts';
import { registryMetrics } from './registry-metrics.ts';

type RegistryHost = FeatureHost<RegistryHostOptions>;

/**
 * The warning about a lost session. It is the only sign of an outage if no voter is running, or if the registry is an
 * external server.
 */
const lostSession: Concern = {
  kind: 'stopped',
  subject: 'session with the registry',
  message: 'It is lost, so locks, jobs and changes wait on this node.',
  remedy: 'Bring the registry back, or repair the network. The node resumes automatically.',
};

/**
 * Connects a node to the registry, the small store of keys and locks on which all nodes agree. It is kept either by an
 * external store, or by some of the nodes themselves, the *voters*. The node's *session* keeps its locks and ephemeral
 * keys alive. This does not wait for a response, because a node also works without a majority.
 */
export async function start(host: RegistryHost): Promise<RunningRegistry> {
  const { options, environment } = host;
  const { clock, logger } = environment;
  const { backend, timeoutMs, sessionMs, heartbeatMs, register } = options.registry;
  const embedded = backend === undefined ? await startEmbedded(host) : undefined;
  const provider = must(backend ?? embedded, 'a back end');
  const context = { nodeName: options.name, clock, logger, timeoutMs };
  const describe = (): NodeMetadata => describeNode(host);
  let clearWarning: (() => void) | undefined;
  const onNoSession = (error: Error): void => void (clearWarning = raiseOutage(host, error));
  const registry = new RegistryClient(await provider.connect(context), {
    ...context,
    sessionMs,
    heartbeatMs,
    describe,
    drained: host.drained,
    // Warn only about an external store. It is normal that the other voters of the embedded registry start later.
    onNoSession: backend && onNoSession,
  });
  registry.state$.subscribe((state) => {
    if (state === 'connected' || state === 'reconnected') clearWarning?.();
    reportState(host, state);
  });
  healthOf(host).addCheck(() => findWarnings(registry.state, embedded?.findWarnings() ?? []), 'registry');
  if (register !== undefined) registerNode(host, registry, register);
  const stop = async (): Promise<void> => {
    try {
      await registry.close();
    } finally {
      await embedded?.stop();
    }
  };
  const voters = (): readonly string[] => embedded?.voters() ?? [];
  const transferLeadership = async (): Promise<void> => embedded?.handOver();
  return {
    registry,
    lent: registry.userLocks,
    accept: embedded?.accept,
    voters,
    votersOnFullDisk: () => embedded?.votersOnFullDisk() ?? [],
    admin: embedded?.admin,
    transferLeadership,
    // The nodes that take over the streams and keys of a stopping node need the registry, and an election at that
    // moment would add to their pause.
    prepareStop: transferLeadership,
    stop,
  };
}

function findWarnings(state: RegistryState, voterWarnings: readonly Concern[]): readonly Concern[] {
  if (state === 'lost') return [...voterWarnings, lostSession];
  const hasMajority = state === 'connected' || state === 'reconnected';
  // With a session, drop the `stopped` warnings: a voter that was removed while it was down gets no response from the
  // others, although they work.
  return hasMajority ? voterWarnings.filter(({ kind }) => kind !== 'stopped') : voterWarnings;
}

function raiseOutage(host: RegistryHost, error: Error): () => void {
  return healthOf(host).raise({
    check: 'registry',
    kind: 'stopped',
    subject: 'registry',
    message: `this node gets no session: ${withoutCode(errorText(error))}`,
    remedy: 'fix the cause that the message names; the node keeps retrying',
  });
}

function describeNode({ clusterParts, options, environment }: RegistryHost): NodeMetadata {
  const { host, port } = must(findAddress(clusterParts.address), 'the address of the node');
  return { node: options.name, host, port, ...(environment.processFacts ?? readProcessInfo(host)) };
}

const states: readonly RegistryState[] = ['connecting', 'connected', 'suspended', 'lost', 'reconnected'];

function reportState(host: RegistryHost, current: RegistryState): void {
  const { metrics, logger } = host.environment;
  for (const state of states) {
    registryMetrics.state.in(metrics, { state }).set(state === current ? 1 : 0);
  }
  if (current === 'suspended' || current === 'reconnected') logger.info(`the connection to the registry is ${current}`);
  if (current !== 'lost') return;
  // When all voters stop together, the majority is gone before the last node has finished stopping, so this loss is
  // expected.
  if (host.stopRequested.cancelled) {
    logger.info('the session with the registry has ended while this node stops');
    return;
  }
  if (host.options.registry.onLost !== 'stop') {
    logger.warn('the session with the registry is lost, with its locks: the node waits for the registry');
    return;
  }
  const reason = "the session with the registry was lost, and onLost is 'stop'";
  logger.error(`this node stops: ${reason}`, { node: host.name });
  host.stopFor(reason);
}

function registerNode(
  { environment: { clock, logger }, options }: RegistryHost,
  registry: Registry,
  service: string,
): void {
  const stopped = new AbortController();
  registry.state$.subscribe({
    next: (state) => {
      if (state !== 'connected') return;
      retryUntilAborted(clock, stopped.signal, () => registry.register(service, options.tags)).catch(
        (error: unknown) => {
          if (!stopped.signal.aborted) {
            logger.error('this node could not be listed in the directory', { service, error });
          }
        },
      );
    },
    complete: () => stopped.abort(),
  });
}
