import { open, rename, rm } from 'node:fs/promises';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { optionError } from '../../../base/option-checks.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import type { HistoryPage, HistoryPoint } from '../api.ts';
import { WideTable } from '../files/wide-table.ts';
import { csvHeader, pointsToCsv } from '../files/write-csv.ts';
import { createTimeFormatter, noteCompleteness } from './print-history.ts';
import { createProgress } from '../../../host/commands/progress.ts';
import { fileMode } from '../../../io/nodejs/private-directory.ts';

type Batches = AsyncIterable<readonly HistoryPoint[]>;

/** Path and format options of an export. */
export interface ExportFile {
  readonly path: string;
  /** Whether a CSV file has one column per property, instead of one row per reading. */
  readonly wide: boolean;
  /** Whether a CSV file has times with the offset of `zone`, instead of in UTC. */
  readonly localTimes: boolean;
  readonly zone: string | undefined;
}

/**
 * Exports readings to a file. It writes to a temporary name and renames it at the end, so a failed export leaves an
 * existing file intact.
 */
export async function exportReadings(
  runtime: CommandRuntime,
  file: ExportFile,
  read: () => AsyncIterable<HistoryPage<HistoryPoint>>,
): Promise<void> {
  const { path } = file;
  const encode = await chooseFormat(file, read);
  const progress = createProgress(runtime.terminal);
  const counts = { readings: 0, devices: 0 };
  async function* countAndReport(): Batches {
    let lastDevice: string | undefined;
    let isFirst = true;
    for await (const page of read()) {
      if (isFirst) noteCompleteness(runtime, page);
      isFirst = false;
      for (const { device, properties } of page.items) {
        counts.readings += Object.keys(properties).length;
        if (device !== lastDevice) counts.devices += 1;
        lastDevice = device;
      }
      progress(() => escapeControls(`${counts.readings} readings, at device ${lastDevice}`));
      yield page.items;
    }
    if (runtime.terminal.signal.aborted) throw new ClusterError('cancelled', 'the export was interrupted');
  }
  const partial = `${path}.partial`;
  const handle = await open(partial, 'w', fileMode).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `cannot write ${path}: ${errorText(cause)}`, { cause });
  });
  try {
    for await (const chunk of encode(countAndReport())) await handle.writeFile(chunk);
    await handle.sync();
    await handle.close();
    await rename(partial, path);
  } catch (error) {
    await handle.close();
    await rm(partial, { force: true });
    throw error;
  }
  const devices = counts.devices === 1 ? 'one device' : `${counts.devices} devices`;
  runtime.print({ file: path, ...counts }, `wrote ${counts.readings} readings of ${devices} into ${path}`);
}

async function chooseFormat(
  { path, wide, localTimes, zone }: ExportFile,
  read: () => AsyncIterable<HistoryPage<HistoryPoint>>,
): Promise<(batches: Batches) => AsyncIterable<string | Uint8Array>> {
  if (!/\.csv$/i.test(path)) {
    if (wide || localTimes) throw optionError('the file', 'with these flags, give a name that ends with .csv', path);
    if (/\.parquet$/i.test(path)) return (await import('../files/write-parquet.ts')).pointsToParquet;
    throw optionError('the file', 'give a name that ends with .csv or .parquet', path);
  }
  if (localTimes && zone === undefined) {
    throw new ClusterError('invalid-options', '--local-times needs --zone, such as Europe/Berlin');
  }
  const formatTime = createTimeFormatter(localTimes ? zone : undefined);
  const table = wide ? new WideTable() : undefined;
  // The header needs all properties, so the readings are read twice.
  if (table !== undefined) for await (const { items } of read()) table.learn(items);
  return async function* toCsv(batches) {
    yield table?.toHeader() ?? csvHeader;
    for await (const points of batches) yield table?.toRows(points, formatTime) ?? pointsToCsv(points, formatTime);
  };
}
