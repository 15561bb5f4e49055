import { ClusterError } from '../../../base/errors.js';
import type { HubAccess } from '../api/hub-files.js';
import type { HubPort } from '../hub-port.js';

/** Maximum number of parts in flight. More would delay commands on a slow link. */
const partsAhead = 2;
const answerMs = 30_000;

/** Creates a client for the files of the hub, which uses the current connection. */
export function askHubForFiles(port: HubPort): NonNullable<HubAccess['files']> {
  return {
    describe: async (ticket) => port.client.file({ ticket }, { timeoutMs: answerMs }).catch(explain),
    async *read(wanted, signal) {
      try {
        yield* port.client.fileParts(wanted, { signal, credit: partsAhead });
      } catch (error) {
        explain(error);
      }
    },
  };
}

/**
 * Rethrows an error, as `unavailable` if the hub node does not serve the method. Only a `not-found` from the handler
 * itself means that a file is gone.
 */
function explain(cause: unknown): never {
  const isUnserved =
    cause instanceof ClusterError && cause.ran !== true && ['not-found', 'incompatible'].includes(cause.code);
  if (!isUnserved) throw cause;
  throw new ClusterError('unavailable', 'this node of the hub serves no files: it starts, or has an earlier release', {
    cause,
  });
}
