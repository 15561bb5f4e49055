/**
 * What Node can do with a file and nothing around it: the same values in the same batches, one `writev` and, where asked, one `fdatasync` for each.
 * Nothing is copied, named, checked or found again; who reads knows the lengths.
 */
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import type { LogSide } from '../contender.ts';

/** One file. */
export const log: LogSide = {
  async open({ folder, isSynced }) {
    const file = await open(join(folder, 'log'), 'w+');
    const written: (readonly Uint8Array[])[] = [];
    let at = 0;
    return {
      async append(values) {
        const { bytesWritten } = await file.writev([...values], at);
        at += bytesWritten;
        if (isSynced) await file.datasync();
        written.push(values);
      },
      async read(count, onValue) {
        let [left, place] = [count, 0];
        for (const values of written) {
          const buffer = Buffer.allocUnsafe(values.reduce((sum, { length }) => sum + length, 0));
          await file.read(buffer, 0, buffer.length, place);
          place += buffer.length;
          let start = 0;
          for (const { length } of values) {
            if (left === 0) return;
            onValue(buffer, start, start + length);
            start += length;
            left -= 1;
          }
        }
      },
      stop: async () => file.close(),
    };
  },
};
