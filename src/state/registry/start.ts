import { findAddress } from '../../core/address.js';
import { must } from '../../core/assert.js';
import { RegistryClient } from './client/registry-client.js';
import type { OwnFacts } from './client/service-directory.js';
import { repeat } from './client/waiting.js';
import type { ProcessFacts, Registry, RegistryState } from './api.js';
import { readProcessFacts } from '../../io/nodejs/process-facts.js';
import type { RunningRegistry } from './lazy-registry.js';
import { type EmbeddedDeps, startEmbedded } from './start-embedded.js';

/** What the registry takes from its node. */
export interface RegistryDeps extends EmbeddedDeps {
  readonly environment: EmbeddedDeps['environment'] & { readonly processFacts?: ProcessFacts };
  readonly stopNode: (reason: string) => void;
}

/** See `startRegistry`. */
export type StartRegistry = (deps: RegistryDeps) => Promise<RunningRegistry>;

/** Connects a node to the registry. It does not wait for an answer: a node works without a majority too. */
export async function startRegistry(deps: RegistryDeps): Promise<RunningRegistry> {
  const { options, environment } = deps;
  const { clock, logger } = environment;
  const { backend, timeoutMs, sessionMs, heartbeatMs, register } = options.registry;
  const embedded = backend === undefined ? await startEmbedded(deps) : undefined;
  const provider = must(backend ?? embedded, 'a back end');
  const context = { nodeName: options.name, clock, logger, timeoutMs };
  const describe = (): OwnFacts => describeNode(deps);
  const registry = new RegistryClient(await provider.connect(context), {
    ...context,
    sessionMs,
    heartbeatMs,
    describe,
  });
  registry.state$.subscribe((state) => reportState(deps, state));
  if (register !== undefined) registerNode(deps, registry, register);
  const stop = async (): Promise<void> => {
    try {
      await registry.close();
    } finally {
      await embedded?.stop();
    }
  };
  return { registry, accept: embedded?.accept, voters: () => embedded?.voters() ?? [], admin: embedded?.admin, stop };
}

function describeNode({ parts, options, environment }: RegistryDeps): OwnFacts {
  const { host, port } = must(findAddress(parts.address), 'the address of the node');
  return { node: options.name, host, port, ...(environment.processFacts ?? readProcessFacts(host)) };
}

const states: readonly RegistryState[] = ['connecting', 'connected', 'suspended', 'lost', 'reconnected'];

function reportState({ environment: { metrics, logger }, options, stopNode }: RegistryDeps, now: RegistryState): void {
  for (const state of states) {
    const help = '1 for the current state of the connection to the registry, 0 for the others';
    metrics.gauge('scalebus_registry_state', help, { state }).set(state === now ? 1 : 0);
  }
  if (now === 'suspended' || now === 'reconnected') logger.info(`the connection to the registry is ${now}`);
  if (now !== 'lost') return;
  if (options.registry.onLost === 'stop') stopNode("the session with the registry was lost, and onLost is 'stop'");
  else logger.warn('the session with the registry is lost, with its locks: the node waits for the registry');
}

function registerNode(
  { environment: { clock, logger }, options }: RegistryDeps,
  registry: Registry,
  service: string,
): void {
  const stopped = new AbortController();
  registry.state$.subscribe({
    next: (state) => {
      if (state !== 'connected') return;
      repeat(clock, stopped.signal, () => registry.register(service, options.tags)).catch((error: unknown) => {
        if (!stopped.signal.aborted) logger.error('this node could not be listed in the directory', { service, error });
      });
    },
    complete: () => stopped.abort(),
  });
}
