/**
 * Implements `scalebus device import` and its dry run. It reads devices from CSV, JSON lines or a workbook, sends each
 * row to the directory, and prints errors and warnings with their line numbers.
 */
import { readFile } from 'node:fs/promises';
import { Spellings } from '../../../config/spellings.ts';
import { ClusterError, errorText, type ErrorCode, withoutCode } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { bytesToText } from '../../../base/text.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { createProgress } from '../../../host/commands/progress.ts';
import { isWorkbook, readSheet, sheetToCsv, type WorkbookOptions } from '../../../host/commands/read-workbook.ts';
import type { DeviceEntry, DevicePutTrial } from '../api.ts';
import type { ProductModel } from '../api/product.ts';
import { tenantFullMessage } from '../directory/registrations.ts';
import { columnsToText } from './device-columns.ts';
import {
  type DeviceFile,
  type DeviceFileOptions,
  type DeviceRow,
  hasDeviceHeader,
  readDeviceFile,
} from './read-device-file.ts';
import { SettingTypoDetector } from './setting-cells.ts';

/** Flags of `scalebus device import`, and the products of the cluster. */
export interface ImportFlags {
  readonly product?: string;
  readonly delimiter?: string;
  readonly sheet?: string;
  readonly products?: readonly ProductModel[];
}

type Result = DevicePutTrial['result'];
type Counts = Record<Result | 'bad', number>;
type Put<PutResult> = (row: { device: string; entry: DeviceEntry }) => Promise<PutResult>;
/** The outcome of one row: the response of the device directory, or an error. */
type RowOutcome<PutResult> = { readonly line: number; readonly device?: string } & (
  | { readonly response: PutResult }
  | { readonly error: ClusterError }
);

const rowsPerBatch = 128;
/** Errors that affect only their own row, so the import continues. */
const rowErrorCodes: ReadonlySet<ErrorCode> = new Set(['invalid-value', 'too-large']);
/** Errors that abort an import. A dry run reports each of them and continues. */
const abortingErrorCodes: ReadonlySet<ErrorCode> = new Set(['unauthorized', 'overloaded']);

/** Reads a file of devices. Rejects with `invalid-value` and a message that names the file. */
export function openDeviceFile(path: string, options: DeviceFileOptions & WorkbookOptions): Promise<DeviceFile> {
  return readFile(path)
    .then(async (bytes) =>
      isWorkbook(bytes) ? openWorkbook(bytes, { ...options, delimiter: ',' }) : readDeviceFile(bytes, options),
    )
    .catch((error: unknown) => {
      throw new ClusterError('invalid-value', `${path}: ${withoutCode(errorText(error))}`);
    });
}

async function openWorkbook(bytes: Uint8Array, options: DeviceFileOptions & WorkbookOptions): Promise<DeviceFile> {
  const sheet = await readSheet(bytes, options, (rows) => hasDeviceHeader(bytesToText(sheetToCsv(rows)), options));
  // A workbook is read as CSV. `exact` has the values of its numeric cells, whose format is unambiguous.
  const file = readDeviceFile(sheetToCsv(sheet.rows), { ...options, exact: sheet.exact });
  file.notes.push(...sheet.notes);
  return file;
}

/** Imports the valid rows of a file, and reports each invalid one. Rejects if any row was invalid. */
export async function importDevices(
  work: CommandRuntime,
  path: string,
  flags: ImportFlags,
  store: Put<Result>,
): Promise<void> {
  const counts: Counts = { added: 0, changed: 0, unchanged: 0, bad: 0 };
  for await (const row of putRows(work, path, flags, store)) {
    if ('response' in row) counts[row.response] += 1;
    else {
      const text = `${path}:${row.line}: ${withoutCode(row.error.message)}`;
      if (!rowErrorCodes.has(row.error.code)) {
        throw new ClusterError(row.error.code, `${text}; import the file again`, { cause: row.error });
      }
      counts.bad += 1;
      work.terminal.note(text);
    }
  }
  const totals = Object.entries(counts).map(([what, count]) => `${count} ${what}`);
  work.print(counts, totals.join(', '));
  if (counts.bad > 0) throw new ClusterError('invalid-value', 'correct the bad rows and import the file again');
}

/** Dry run: prints each row that an import would add, change or refuse. Rejects if it would refuse any. */
export async function dryRunImport(
  work: CommandRuntime,
  path: string,
  flags: ImportFlags,
  dryRunPut: Put<DevicePutTrial>,
): Promise<void> {
  const counts: Counts = { added: 0, changed: 0, unchanged: 0, bad: 0 };
  const refuse = ({ line, device }: RowOutcome<unknown>, why: string): void => {
    counts.bad += 1;
    work.print({ line, device, result: 'refused', why }, escapeControls(`refuse  ${path}:${line}: ${why}`));
  };
  // A dry run stores nothing, so every response has the same `room`: the number of devices that the tenant's quota
  // still allows. Count the added devices of each tenant here, to find the row at which a real import would exceed it.
  // If the caller is itself a tenant, device names have no tenant prefix, and the key is `undefined`.
  const addedByTenant = new Map<string | undefined, number>();
  for await (const row of putRows(work, path, flags, dryRunPut)) {
    const tenant = findTenant(row.device ?? '');
    const added = addedByTenant.get(tenant) ?? 0;
    if ('error' in row) {
      const { code, message } = row.error;
      if (!rowErrorCodes.has(code) && !abortingErrorCodes.has(code)) throw row.error;
      refuse(row, withoutCode(message) + (abortingErrorCodes.has(code) ? '; this would end the import' : ''));
    } else if (added >= (row.response.room ?? Infinity)) {
      refuse(row, `the device is not added: ${tenantFullMessage}; this would end the import`);
    } else {
      const { line, device = '', response: answer } = row;
      const { result, changes } = answer;
      counts[result] += 1;
      if (answer.room !== undefined) addedByTenant.set(tenant, added + 1);
      const text = result === 'added' ? `add     ${device}` : `change  ${device}: ${changes.join(', ')}`;
      if (result !== 'unchanged') work.print({ line, device, result, changes }, escapeControls(text));
    }
  }
  const totals = `${counts.added} to add, ${counts.changed} to change, ${counts.unchanged} unchanged, ${counts.bad} to refuse`;
  work.print({ ...counts, dryRun: true }, `${totals}; nothing was changed`);
  if (counts.bad > 0) throw new ClusterError('invalid-value', 'the import would refuse rows');
}

/** Sends the rows in concurrent batches, and yields their results in file order. */
async function* putRows<PutResult>(
  { terminal }: CommandRuntime,
  path: string,
  flags: ImportFlags,
  put: Put<PutResult>,
): AsyncGenerator<RowOutcome<PutResult>> {
  const { products = [] } = flags;
  const { columns, delimiter, rows, notes } = await openDeviceFile(path, flags);
  if (columns.length > 0) terminal.note(`columns: ${columnsToText(columns)}`);
  const printNotes = (): void => {
    for (const note of notes.splice(0)) terminal.note(escapeControls(`${path}: ${note}`));
  };
  printNotes();
  const typoDetector = new SettingTypoDetector(products, delimiter);
  // Warns of products and label values that differ from an earlier one only in details such as letter case.
  const spellings = new Spellings();
  for (const { name } of products) spellings.add('product', name);
  const noteProgress = createProgress(terminal);
  const putRow = async (row: DeviceRow): Promise<RowOutcome<PutResult>> => {
    if ('fault' in row) return { line: row.line, error: new ClusterError('invalid-value', row.fault) };
    const { line, device, entry } = row;
    for (const [what, text] of Object.entries({ ...entry.labels, product: device.slice(0, device.indexOf('/')) })) {
      const warning = spellings.add(what, text);
      if (warning !== undefined) terminal.note(escapeControls(`${path}:${line}: ${warning}`));
    }
    typoDetector.add(row);
    try {
      return { line, device, response: await put({ device, entry }) };
    } catch (cause) {
      return { line, device, error: ClusterError.from(cause, 'internal') };
    }
  };
  const batch: DeviceRow[] = [];
  for await (const row of rows) {
    if (batch.push(row) < rowsPerBatch) continue;
    yield* await Promise.all(batch.splice(0).map(putRow));
    noteProgress(() => `${path}: at line ${row.line}`);
  }
  printNotes();
  yield* await Promise.all(batch.map(putRow));
  for (const { line, text } of typoDetector.list()) terminal.note(escapeControls(`${path}:${line}: warning: ${text}`));
}
