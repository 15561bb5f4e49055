import { createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { ClusterError, errorText } from '../../../base/errors.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { createProgress } from '../../../host/commands/progress.ts';
import type { ExportedDevice } from '../api.ts';
import { DeviceTable, toJsonLine } from './device-table.ts';
import { fileMode } from '../../../io/nodejs/private-directory.ts';

/** Flags of `scalebus device export`. */
export interface ExportFlags {
  readonly format?: 'csv' | 'jsonl' | undefined;
  readonly out?: string | undefined;
}

type ReadDevices = () => AsyncIterable<ExportedDevice>;

/** Writes the devices to a file or to the terminal. For CSV they are read twice, first to find the columns. */
export async function exportDevices(
  work: CommandRuntime,
  { format: requestedFormat, out }: ExportFlags,
  read: ReadDevices,
): Promise<void> {
  const isJson = out === undefined ? work.json : /\.(?:jsonl?|ndjson)$/i.test(out);
  const format = requestedFormat ?? (isJson ? 'jsonl' : 'csv');
  const noteProgress = createProgress(work.terminal);
  let count = 0;
  const describeCount = (): string => `${count} devices so far`;
  async function* toLines(): AsyncGenerator<string> {
    const table = format === 'csv' ? new DeviceTable() : undefined;
    if (table !== undefined) {
      let seen = 0;
      const describeSeen = (): string => `finding the columns: ${seen} devices so far`;
      for await (const device of read()) {
        table.add(device);
        seen += 1;
        noteProgress(describeSeen);
      }
      // Without the byte order mark, Excel reads a file in the code page of the system.
      yield `${out === undefined ? '' : '\uFEFF'}${table.header()}`;
    }
    for await (const device of read()) {
      yield table === undefined ? toJsonLine(device) : table.line(device);
      count += 1;
      noteProgress(describeCount);
    }
  }
  if (out === undefined) {
    for await (const line of toLines()) work.terminal.line(line);
    if (count === 0) work.hint('no device with an entry matches');
    return;
  }
  await writeLines(out, toLines());
  work.print({ devices: count, file: out }, `${count} devices are in ${out}, without their secrets`);
}

/** Writes the file atomically, through a temporary file. */
async function writeLines(path: string, lines: AsyncIterable<string>): Promise<void> {
  const partial = `${path}.${process.pid}.partial`;
  try {
    await pipeline(
      async function* withEnds() {
        for await (const line of lines) yield `${line}\n`;
      },
      createWriteStream(partial, { mode: fileMode }),
    );
    await rename(partial, path);
  } catch (cause) {
    await rm(partial, { force: true });
    if (cause instanceof ClusterError) throw cause;
    throw new ClusterError('disk-failed', `cannot write ${path}: ${errorText(cause)}`, { cause });
  }
}
