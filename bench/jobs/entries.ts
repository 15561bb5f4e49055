/** Whom the bench `jobs` compares with. */
import type { Entry, ServerProgram } from '../contender.ts';

/** BullMQ with a sync for each write, and with one a second, as its guide to production advises. */
export function listJobEntries(redisServer: ServerProgram): Entry[] {
  return Object.entries({ 'bullmq-synced': 'always', 'bullmq-unsynced': 'everysec' }).map(([name, sync]) => ({
    name,
    family: 'bullmq',
    module: 'bench/peers/bullmq.ts',
    variant: '',
    does: ['jobs'],
    settings: `Redis with appendfsync ${sync} and no snapshots; add or addBulk with a jobId; completed jobs are kept`,
    packages: ['bullmq', 'ioredis'],
    broker: {
      ...redisServer,
      args: (port) => [...redisServer.args(port), '--appendonly', 'yes', '--appendfsync', sync],
    },
  }));
}
