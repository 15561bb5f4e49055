import { ClusterError, type ErrorCode, errorText, withoutCode } from '../../core/errors.js';

/** Nodes that start or take over answer so for a while, above all on a busy machine. */
const passing: ReadonlySet<ErrorCode> = new Set(['deadline-exceeded', 'unavailable', 'quorum-lost', 'link-lost']);
const triesMax = 5;

/** Repeats work while the cluster is not ready for it. `pause` gets the reason, and resolves with false to give up. Rejects with the last error. */
export async function askAgain(work: () => Promise<void>, pause: (why: string) => Promise<boolean>): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await work();
    } catch (error) {
      const mayPass = tries < triesMax && passing.has(ClusterError.from(error, 'internal').code);
      if (!mayPass || !(await pause(withoutCode(errorText(error))))) throw error;
    }
  }
}
