import { ClusterError, errorText } from '../core/errors.js';
import type { ReportedChange } from '../node/guests/guest-audit.js';
import type { GuestWork } from './guest-commands.js';

/** What a command is about to change. */
export type Change = Omit<ReportedChange, 'result'>;

/** Makes a change that goes past the node of the guest, and then tells the audit log of that node. */
export async function reportChange(
  { guest, terminal }: GuestWork,
  change: Change,
  run: () => Promise<void>,
): Promise<void> {
  let result = 'done';
  try {
    await run();
  } catch (error) {
    result = ClusterError.from(error, 'internal').code;
    throw error;
  } finally {
    await guest
      .invoke('scalebus.node', 'reportChange', { ...change, result }, { node: guest.host.name, timeoutMs: 3000 })
      .catch((error: unknown) => terminal.note(`this change is not in the audit log: ${errorText(error)}`));
  }
}
