import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { Project } from '../base/project.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import type { Metrics } from '../io/metrics/api.ts';
import { findProject } from '../io/nodejs/find-project.ts';
import { readStoredManifest } from '../io/nodejs/stored-node-name.ts';
import { readThrottling } from '../io/nodejs/read-throttling.ts';
import { createCoreEnvironment } from './core-environment.ts';
import type { NodeOptions, ResolvedNodeOptions } from './options/node-options.ts';

export { createOptionSources } from './core-environment.ts';

/** The environment of this process, with the storage that the options name. */
export function createNodeEnvironment(given: NodeOptions, options: ResolvedNodeOptions): NodeEnvironment {
  const environment = createCoreEnvironment(given, options);
  const { clock, logger, metrics } = environment;
  return {
    ...environment,
    readThrottling,
    findProject: () => [...findProject(), ...findProjectOfData(given.data)],
    ...chooseStorage(given, { clock, logger, metrics, nodeName: options.name }),
  };
}

/**
 * Before 0.5.0, all nodes of a machine were one cluster, whatever their directories. The data directories that such a
 * release has created may hold parts of the same data, so their nodes share one more id, and keep joining each other.
 */
function findProjectOfData(data: string | undefined): Project {
  return data !== undefined && /^0\.[1-4]\./.test(readStoredManifest(data)?.writtenBy ?? '') ? [0] : [];
}

/** Chooses the storage. The file storage module is loaded only by nodes with a data directory. */
function chooseStorage(
  { data, storage }: NodeOptions,
  parts: { readonly clock: Clock; readonly logger: Logger; readonly metrics: Metrics; readonly nodeName: string },
): Pick<NodeEnvironment, 'openStorage'> {
  if (storage !== undefined) {
    // The application closes the storage that it supplied.
    const { logs, state } = storage;
    return { openStorage: () => Promise.resolve({ logs, state, close: () => Promise.resolve() }) };
  }
  if (data === undefined) return {};
  return {
    openStorage: async () => {
      const { openDataDirectoryAt } = await import('../io/nodejs/node-storage.ts');
      return openDataDirectoryAt(data, parts);
    },
  };
}
