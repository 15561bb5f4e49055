import { CancelSource } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { within } from '../../base/time/waiting.ts';
import type { ReadDeviceHistory } from '../devices/api.ts';
import type { BridgeFile } from './file/read-bridge.ts';

/** Reads the reports of a device from the first of a bridge's servers that responds. */
export async function* readHistory(
  file: BridgeFile,
  clock: Clock,
  ...query: Parameters<ReadDeviceHistory>
): ReturnType<ReadDeviceHistory> {
  const { name, connector, connectTimeoutMs, sendTimeoutMs } = file;
  if (connector.history === undefined) {
    throw new ClusterError(
      'not-found',
      `bridge ${name} has no history: it needs a database, and a forward with the field history`,
    );
  }
  const errors: string[] = [];
  let hasYielded = false;
  for (const entry of file.servers) {
    const cancel = new CancelSource();
    try {
      const server = await entry.open(file.tlsSchemes.includes(entry.scheme));
      const read = await within(clock, connectTimeoutMs, connector.history(server, cancel), 'no connection');
      const points = read(...query)[Symbol.asyncIterator]();
      for (;;) {
        const next = await within(clock, sendTimeoutMs, points.next());
        if (next.done === true) return;
        hasYielded = true;
        yield next.value;
      }
    } catch (error) {
      errors.push(`${entry.label}: ${file.secrets.describe(error)}`);
      // Another server would start from the beginning, and so repeat the points that were already yielded.
      if (hasYielded) break;
    } finally {
      cancel.cancel();
    }
  }
  throw new ClusterError('unavailable', `bridge ${name} cannot read the history: ${errors.join('; ')}`);
}
