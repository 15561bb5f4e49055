import { ClusterError } from '../../../base/errors.ts';
import type { HubAccess } from '../api/hub-files.ts';
import type { HubPort } from '../hub-port.ts';

/** Maximum number of file chunks in flight. More would delay commands on a slow link. */
const partsAhead = 2;
const timeoutMs = 30_000;

/**
 * Creates the client with which an edge downloads files from its hub over the current connection. A file is identified
 * by the token of its signed URL (`ticket`).
 */
export function createHubFileClient(port: HubPort): NonNullable<HubAccess['files']> {
  return {
    describe: async (ticket) => port.client.file({ ticket }, { timeoutMs }).catch(rethrow),
    async *read(request, signal) {
      try {
        yield* port.client.fileParts(request, { signal, credit: partsAhead });
      } catch (error) {
        rethrow(error);
      }
    },
  };
}

/**
 * Rethrows an error, as `unavailable` if the hub node does not serve the method. Only a `not-found` from the handler
 * itself means that a file is gone.
 */
function rethrow(cause: unknown): never {
  const isUnserved =
    cause instanceof ClusterError && cause.ran !== true && ['not-found', 'incompatible'].includes(cause.code);
  if (!isUnserved) throw cause;
  throw new ClusterError('unavailable', 'this node of the hub serves no files yet, because it starts', {
    cause,
  });
}
