import { ClusterError } from '../../core/errors.js';
import type { LocalStreams } from './local-streams.js';
import type { StreamHost } from './stream-host.js';

/**
 * Ends a stream of this node and hands its records to the stream of the same name on another one. They keep their time, and a repetition stores nothing
 * twice. Consumers go on there: what they did not have begins with the moved records.
 */
export async function moveStream(name: string, local: LocalStreams, target: StreamHost): Promise<void> {
  const { log, consumers } = local.retire(name);
  for (const request of consumers) {
    try {
      await target.acknowledge(request, 0);
    } catch (error) {
      // The other home has this consumer with other options, and keeps those.
      if (!(error instanceof ClusterError && error.code === 'incompatible')) throw error;
    }
  }
  await log.stored();
  let from = await target.transferPosition(name, log.id);
  const source = local.readRetired(name, from);
  try {
    for (let chunk = await source.next(); chunk !== undefined; chunk = await source.next()) {
      await target.transfer(name, { log: log.id, from, ...chunk });
      from = chunk.next;
    }
  } finally {
    source.close();
  }
  if (from < log.next) throw new ClusterError('unavailable', `stream ${name} was closed before all of it had moved`);
  await local.dropRetired(name);
}
