import type { Log } from '../../io/storage/log.ts';
import type { StreamDefinition } from './api.ts';
import { retentionOf } from './definition.ts';

/** Returns the used fraction of a stream's limit, which can exceed 1. It is 0 for a stream that never refuses. */
export function streamFillOf(log: Pick<Log, 'first' | 'next' | 'bytesFrom'>, definition: StreamDefinition): number {
  if (definition.whenFull !== 'refuse') return 0;
  const { bytes = Infinity, events = Infinity } = retentionOf(definition);
  return Math.max((log.next - log.first) / events, bytes === Infinity ? 0 : log.bytesFrom(log.first) / bytes);
}
