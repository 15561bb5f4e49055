import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { NodeEnvironment } from '../host/environment.ts';
import type { Metrics } from '../io/metrics/api.ts';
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
    ...chooseStorage(given, { clock, logger, metrics, nodeName: options.name }),
  };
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
