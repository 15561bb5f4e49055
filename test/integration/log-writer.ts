import type { Log } from '../../src/io/storage/log.ts';
import { openRealFolder } from '../io/storage/real-folder.ts';

/** What the process tells its parent: all records of a log before `next` are acknowledged. */
export interface Acknowledged {
  readonly log: string;
  readonly next: number;
}

/**
 * A process that writes to two logs as fast as it can, until it is killed: `log-writer.ts FOLDER`. Each record holds its sequence. It tells its parent which ones were
 * acknowledged.
 */
const [path = ''] = process.argv.slice(2);
// Without its parent nobody would end it.
process.once('disconnect', () => process.exit());
const folder = await openRealFolder(path);
const synced = await folder.logs.open('synced', { fileBytes: 0x40_0000 });
const written = await folder.logs.open('written', { durability: 'written', fileBytes: 0x40_0000 });
await Promise.all([write(synced), write(written)]);

async function write(log: Log): Promise<never> {
  const value = new Uint8Array(200);
  const view = new DataView(value.buffer);
  for (;;) {
    for (let count = 0; count < 512; count += 1) {
      view.setUint32(0, log.next);
      log.append({ topic: '/device/1', value });
    }
    const { next } = log;
    await log.stored();
    process.send?.({ log: log.name, next } satisfies Acknowledged);
  }
}
