import { ClusterError } from '../../../base/errors.js';
import type { HubAccess } from '../api/hub-files.js';
import type { HubPort } from '../hub-port.js';

/** Parts that may be on their way. More would keep commands waiting on a slow link. */
const partsAhead = 2;
const answerMs = 30_000;

/** The files of the hub, over the present connection. */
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

/** Only a `not-found` of the handler says that a file is gone. */
function explain(cause: unknown): never {
  const isUnserved =
    cause instanceof ClusterError && cause.ran !== true && ['not-found', 'incompatible'].includes(cause.code);
  if (!isUnserved) throw cause;
  throw new ClusterError('unavailable', 'this node of the hub serves no files: it starts, or has an earlier release', {
    cause,
  });
}
