import { open, rename, rm } from 'node:fs/promises';
import { ClusterError, errorText } from '../../../core/errors.js';
import { escapeControls } from '../../../core/log-text.js';
import { optionError } from '../../../core/option-checks.js';
import type { Work } from '../../../host/commands/command.js';
import type { HistoryPage, HistoryPoint } from '../api.js';
import { csvHeader, pointsToCsv } from '../files/write-csv.js';
import { noteCompleteness } from './print-history.js';
import { createProgress } from '../../../host/commands/progress.js';

type Batches = AsyncIterable<readonly HistoryPoint[]>;

/** Writes readings into a file. It gets its name only when it is whole, so a failed export leaves an earlier file as it was. */
export async function exportReadings(
  work: Work,
  path: string,
  read: () => AsyncIterable<HistoryPage<HistoryPoint>>,
): Promise<void> {
  const encode = await chooseFormat(path);
  const progress = createProgress(work.terminal);
  const counts = { readings: 0, devices: 0 };
  async function* count(): Batches {
    let last: string | undefined;
    let isFirst = true;
    for await (const page of read()) {
      if (isFirst) noteCompleteness(work, page);
      isFirst = false;
      for (const { device, properties } of page.items) {
        counts.readings += Object.keys(properties).length;
        if (device !== last) counts.devices += 1;
        last = device;
      }
      progress(() => escapeControls(`${counts.readings} readings, at device ${last}`));
      yield page.items;
    }
    if (work.terminal.signal.aborted) throw new ClusterError('cancelled', 'the export was interrupted');
  }
  const partial = `${path}.partial`;
  const file = await open(partial, 'w').catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `cannot write ${path}: ${errorText(cause)}`, { cause });
  });
  try {
    for await (const piece of encode(count())) await file.writeFile(piece);
    await file.sync();
    await file.close();
    await rename(partial, path);
  } catch (error) {
    await file.close();
    await rm(partial, { force: true });
    throw error;
  }
  const devices = counts.devices === 1 ? 'one device' : `${counts.devices} devices`;
  work.print({ file: path, ...counts }, `wrote ${counts.readings} readings of ${devices} into ${path}`);
}

async function chooseFormat(path: string): Promise<(batches: Batches) => AsyncIterable<string | Uint8Array>> {
  if (/\.parquet$/i.test(path)) return (await import('../files/write-parquet.js')).pointsToParquet;
  if (/\.csv$/i.test(path)) return toCsv;
  throw optionError('the file', 'give a name that ends with .csv or .parquet', path);
}

async function* toCsv(batches: Batches): AsyncGenerator<string> {
  yield csvHeader;
  for await (const points of batches) yield pointsToCsv(points);
}
